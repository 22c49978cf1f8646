package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

// The scripts, make and the changelog agree on one number.
func TestVersion(t *testing.T) {
	version := strings.TrimSpace(run(t, nil, "scripts/version.sh"))
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(version) {
		t.Errorf("version.sh prints %q; want three numbers", version)
	}
	if revision := run(t, nil, "scripts/version.sh", "revision"); !regexp.MustCompile(`^\d[0-9a-z.]*\n$`).MatchString(revision) {
		t.Errorf("dpkg or rpm would refuse the revision %q", revision)
	}
	changelog, err := os.ReadFile("../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if first := regexp.MustCompile(`(?m)^## \S*`).Find(changelog); string(first) != "## "+version {
		t.Errorf("the changelog begins with %q; want %s", first, version)
	}
	if _, err := exec.LookPath("make"); err != nil {
		skip.Because(t, "make is missing")
	}
	if commands := run(t, []string{"MAKEFLAGS="}, "make", "--dry-run", "build"); strings.Contains(commands, "api.Version") {
		t.Errorf("make replaces the version:\n%s", commands)
	}
}

// The plugin has the notices, and they give the source of every library under the Mozilla Public License.
func TestNotices(t *testing.T) {
	dir := t.TempDir()
	run(t, []string{"OUT=" + dir, "ARCHES=amd64", "PROGRAM=/dev/null"}, "scripts/plugin.sh")
	text, err := os.ReadFile(filepath.Join(dir, "amd64/rootfs/usr/share/doc/weave/copyright"))
	if err != nil {
		t.Fatal(err)
	}
	sections := strings.Split(string(text), "\n"+strings.Repeat("-", 40)+"\n")
	if len(sections) < 2 || !strings.HasPrefix(sections[1], "Go go") {
		t.Fatalf("the licences do not begin with Go's:\n%.1000s", text)
	}
	for _, section := range sections[1:] {
		libraries, licence, _ := strings.Cut(section, "\n\n")
		if !strings.Contains(licence, "Mozilla Public License") {
			continue
		}
		for library := range strings.SplitSeq(libraries, "\n") {
			if !strings.Contains(sections[0], strings.Replace(library, " ", "@", 1)+"\n") {
				t.Errorf("nothing says where the source of %s is:\n%s", library, sections[0])
			}
		}
	}
}
