package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"weave.example/weave/internal/store/upgrade"
)

const (
	fixtures = "../../netns-tests/testdata/release/"
	fixture  = fixtures + "fd5467e3/engines.db"
)

// stored returns the format and the unconverted values of a file, which a store may have open.
func stored(t *testing.T, path string) (format string, values map[string][]byte) {
	t.Helper()
	db, err := bbolt.Open(installed(t, path), 0, &bbolt.Options{ReadOnly: true})
	must(t, err)
	defer db.Close()
	values = map[string][]byte{}
	must(t, db.View(func(tx *bbolt.Tx) error {
		format = string(tx.Bucket(metaBucket).Get(schemaKey))
		return readValues(tx, values)
	}))
	return format, values
}

// installed copies a file into a new directory.
func installed(t *testing.T, from string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "weave.db")
	must(t, os.WriteFile(path, contentOf(t, from), 0o644))
	return path
}

// converted returns what the values of a file in format 1 must become.
func converted(t *testing.T, path string) map[string]string {
	t.Helper()
	_, values := stored(t, path)
	must(t, upgrade.FromFormat1(values))
	want := map[string]string{}
	for key, value := range values {
		want[key] = string(value)
	}
	return want
}

// isPrivate checks the mode and the format of a file.
func isPrivate(t *testing.T, path, format string) {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	if got, _ := stored(t, path); got != format || info.Mode() != 0o600 {
		t.Errorf("%s has format %s and mode %v, want %s and 0600", path, got, info.Mode(), format)
	}
}

// isConverted checks that path has the values of original in format 2, and that only the copy of original is beside it.
func isConverted(t *testing.T, path, original string) {
	t.Helper()
	isPrivate(t, path, "2")
	holds(t, path, converted(t, original))
	isPrivate(t, path+format1, "1")
	if !bytes.HasPrefix(contentOf(t, original), contentOf(t, path+format1)) { // the rest is unused
		t.Errorf("the copy differs from %s", original)
	}
	hasFiles(t, path, 2)
}

// hasFiles checks the number of files in the directory of path.
func hasFiles(t *testing.T, path string, want int) {
	t.Helper()
	if files, err := os.ReadDir(filepath.Dir(path)); len(files) != want {
		t.Errorf("the directory has %v (%v), want %d files", files, err, want)
	}
}

func isUnchanged(t *testing.T, path, original string) {
	t.Helper()
	if !bytes.Equal(contentOf(t, path), contentOf(t, original)) {
		t.Errorf("%s was changed", path)
	}
}

func TestFixturesAreConverted(t *testing.T) {
	all, err := filepath.Glob(fixtures + "*/*.db")
	if len(all) == 0 {
		t.Fatalf("no fixtures: %v", err)
	}
	for _, original := range all {
		t.Run(original[len(fixtures):], func(t *testing.T) {
			path := installed(t, original)
			for range 2 { // the second start changes nothing
				s := mustOpen(t, path)
				isConverted(t, path, original)
				holds(t, path, shown(s))
				must(t, s.Close())
			}
		})
	}
}

func TestReadersConvertAndDoNotWrite(t *testing.T) {
	path := installed(t, fixture)
	holds(t, path, converted(t, fixture))
	s, err := Snapshot(path)
	must(t, err)
	var backup bytes.Buffer
	must(t, s.Put("a", []byte("1")), s.Close(), BackupFile(path, &backup))
	isUnchanged(t, path, fixture)
	hasFiles(t, path, 1)

	other := filepath.Join(t.TempDir(), "weave.db")
	restore(t, other, backup.Bytes())
	must(t, mustOpen(t, other).Close())
	isPrivate(t, other, "2")
	holds(t, other, converted(t, fixture))
}

// The file stays in format 1 and unchanged while the copy or the new file cannot be written.
func TestConversionWaitsForDisk(t *testing.T) {
	for name, blocked := range map[string]string{"copy": format1 + unfinished, "new file": unfinished} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := installed(t, fixture)
			must(t, os.MkdirAll(path+blocked+"/obstacle", 0o700))
			s := mustOpen(t, path)
			s.Keep(Save{Key: "kept", Value: []byte("1")})
			if err := s.Put("refused", []byte("1")); err == nil || s.Fault() == nil {
				t.Errorf("a write: %v, and the fault is %v; want errors", err, s.Fault())
			}
			isUnchanged(t, path, fixture)

			want := converted(t, fixture)
			want["kept"] = "1"
			backup := filepath.Join(t.TempDir(), "backup")
			must(t, os.WriteFile(backup, backupOf(t, s), 0o600))
			isPrivate(t, backup, "2")
			holds(t, backup, want)

			must(t, os.RemoveAll(path+blocked))
			soon(t, func() bool { return s.Fault() == nil })
			holds(t, path, want)
			must(t, s.Delete("kept"))
			isConverted(t, path, fixture)
		})
	}
}

// Each row has the files that a power cut can leave beside the file in format 1.
func TestInterruptedConversion(t *testing.T) {
	whole := contentOf(t, fixture)
	next, err := encode(map[string][]byte{"never": []byte("in place")}, "")
	must(t, err)
	for name, left := range map[string]map[string][]byte{
		"empty copy":     {format1 + unfinished: nil},
		"half a copy":    {format1 + unfinished: whole[:len(whole)/2]},
		"copy":           {format1: whole},
		"half a file":    {format1: whole, unfinished: next[:len(next)/2]},
		"before renames": {format1: whole, unfinished: next},
	} {
		t.Run(name, func(t *testing.T) {
			path := installed(t, fixture)
			for suffix, content := range left {
				must(t, os.WriteFile(path+suffix, content, 0o600))
			}
			mustOpen(t, path)
			isConverted(t, path, fixture)
		})
	}
}

// The copy is of the last file in format 1 that was the state. A backup or a damaged file does not replace it.
func TestCopyIsOfLastConversion(t *testing.T) {
	const later = fixtures + "fd5467e3/killed.db"
	path := installed(t, fixture)
	must(t, mustOpen(t, path).Close())
	first := installed(t, path+format1)

	restore(t, path, contentOf(t, later))
	must(t, mustOpen(t, path).Close())
	must(t, os.WriteFile(path, contentOf(t, later)[:3*os.Getpagesize()], 0o600))
	if _, err := Open(path); err == nil {
		t.Fatal("a damaged file opens")
	}
	isUnchanged(t, path+format1, first)

	must(t, os.WriteFile(path, contentOf(t, later), 0o600))
	must(t, mustOpen(t, path).Close())
	isConverted(t, path, later)
}

func TestRemoveLeavesNoSecrets(t *testing.T) {
	path := installed(t, fixture)
	must(t, mustOpen(t, path).Close())
	restore(t, path, contentOf(t, fixture))
	for _, name := range []string{path, path + format1, path + restored} {
		must(t, os.WriteFile(name+unfinished, nil, 0o600))
	}
	must(t, Remove(path))
	hasFiles(t, path, 0)
}
