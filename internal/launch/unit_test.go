package launch

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestEnvironmentFile(t *testing.T) {
	got := environmentFile([]string{"PATH=/a \"b\"/$c:/d\\e", "WEAVE_PASSWORD=secret", "TOKEN=secret", "https_proxy=p", "HOME=/a\nB=c", "GOGC=\xff"})
	if want := `PATH="/a \"b\"/\$c:/d\\e"` + "\nhttps_proxy=\"p\"\n"; got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestWrittenUnits(t *testing.T) {
	for _, f := range unitFiles(t.Context()) {
		if text := f.text("/my bin/100%/weave"); !strings.Contains(text, `="/my bin/100%%/weave" `) || strings.Contains(text, "@bindir@") {
			t.Errorf("%s:\n%s", f.path, text)
		}
	}
	if suitsUnit(`/a"b/weave`) {
		t.Error("a program with a quote in its path suits a unit")
	}
}

// A container waits for a daemon that is starting or due to start, and not for one that was stopped.
func TestPatience(t *testing.T) {
	for files, want := range map[string]time.Duration{
		"":                         0,
		"run.unit/":                startTimeout,
		"weave.db":                 bootTimeout,
		"weave.db weave.boot run/": startTimeout,
		"weave.db weave.boot run/ run/weave.lock": 0,
		"weave.db run/ run/weave.lock run.unit/":  startTimeout,
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq(files) {
			var err error
			if path := filepath.Join(dir, name); strings.HasSuffix(name, "/") {
				err = os.Mkdir(path, 0o700)
			} else {
				err = os.WriteFile(path, nil, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := (Dirs{State: dir, Run: filepath.Join(dir, "run")}).patience(); got != want {
			t.Errorf("with %q: %v, want %v", files, got, want)
		}
	}
}
