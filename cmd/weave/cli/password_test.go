package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
)

func TestPasswordSources(t *testing.T) {
	read := func(args ...string) (string, error) {
		var got string
		verb := &cli.Command{Name: "launch", Flags: launchFlags(), Action: func(c *cli.Context) error {
			opts, err := readOptions(c, launch.Dirs{})
			got = strings.Join(opts.Node.Passwords, "|")
			return err
		}}
		err := runCommand(t, verb, args...)
		return got, err
	}
	file := filepath.Join(t.TempDir(), "passwords")
	t.Setenv("WEAVE_PASSWORD", "env\r\nmore ")
	for _, c := range []struct{ saved, args, want string }{
		{"", "", "env|more "},
		{"", "--password=flag", "flag"},
		{"", "--password=a, b ;--password=c\r\n", "a, b |c"},
		{"one\r\n\r\ntwo \r\n", "--password-file=" + file, "one|two "},
		{"one\n", "--password=a;--password-file=" + file, "a|one"},
		{"\ufeffone\rtwo", "--password-file=" + file, "one|two"},
		{"\xff\xfeo\x00n\x00e\x00\r\x00\n\x00", "--password-file=" + file, "one"},
		{"# office\none\n", "--password-file=" + file, "one"},
		{"", "--password=#one", "#one"},
	} {
		if err := os.WriteFile(file, []byte(c.saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := read(strings.FieldsFunc(c.args, func(r rune) bool { return r == ';' })...); got != c.want || err != nil {
			t.Errorf("%q with %q in the file: %q, %v; want %q", c.args, c.saved, got, err, c.want)
		}
	}
	for arg, want := range map[string]string{
		"--password=": "--password is empty", "--password= ": "--password is empty", "--password=a\nb": "one line",
		"--password-file=/nowhere": "no such file", "--password-file=/dev/null": "holds no password",
		"--password=\ufeff": "--password is empty", "--password-file=/dev/zero": "is a device",
		"--resolv-conf=/dev/zero": "is a device", "--resolv-conf=" + filepath.Dir(file): "is a directory",
	} {
		if _, err := read(arg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", arg, err, want)
		}
	}
}
