package docker_test

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"testing"
)

func TestDeprecatedStranded(t *testing.T) {
	const container = `{"Name":"/%s","State":{"Error":%q},"HostConfig":{"RestartPolicy":{"Name":"always"}}}`
	causes := map[string]string{"new": "plugin not found", "other": "disk full", "old": "connection refused"}
	e := serve(t, &wire{answer: func(w http.ResponseWriter, r *http.Request, _ string) {
		id := path.Base(path.Dir(r.URL.Path))
		if id == "containers" {
			fmt.Fprint(w, `[{"Id":"new"},{"Id":"other"},{"Id":"old"}]`)
			return
		}
		fmt.Fprintf(w, container, id, causes[id])
	}})
	got, err := e.Stranded(t.Context(), []string{"refused", "plugin"})
	if want := []string{"new", "old"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("Stranded = %q, %v, want %q", got, err, want)
	}
}
