package netavark

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestNames(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"aardvark.pid": "4711",
		"app":          "10.89.0.1,fd00::1 192.0.2.1\naa 10.89.0.2  Shop_db_1,db\nbb 10.89.0.3 fd00::3 web 192.0.2.9\n",
		"back%int":     "10.89.1.1\naa  fd01::2 store\ncut 10.89",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]map[string][]string{"aa": {"app": {"shop_db_1", "db"}, "back%int": {"store"}}, "bb": {"app": {"web"}}}
	if d := cmp.Diff(want, Names(dir)); d != "" {
		t.Error(d)
	}
}
