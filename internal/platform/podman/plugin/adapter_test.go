package plugin

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// adapted runs Adapt for a container in a bridge and two plugins' networks. The program named failing refuses its setup. It returns the
// reply and the calls.
func adapted(t *testing.T, command, failing, input string) (code int, reply, calls string) {
	t.Helper()
	dir := t.TempDir()
	for name, status := range map[string]string{"netavark": `{"own":1}`, "weave": "2", "weavemesh": "3"} {
		text := "#!/bin/sh\necho " + name + ` "$@" "$(cat)" >>` + dir + "/calls\n"
		if name == failing {
			text += `case "$*" in *setup*) echo '{"error":"refused"}'; exit 1; esac` + "\n"
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"echo '"+status+"'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	args := []string{"--config", "/c", DirFlag, "/missing", DirFlag, dir, command, "/ns"}
	code = Adapt(t.Context(), dir+"/netavark", args, strings.NewReader(input), &out, io.Discard)
	text, _ := os.ReadFile(dir + "/calls") // missing if nothing ran
	return code, strings.TrimSpace(out.String()), string(text)
}

func TestAdapt(t *testing.T) {
	const request = `{"container_id":"id","container_name":"web","dns_servers":["192.0.2.1"],"port_mappings":[80],"networks":{"a":1,"b":2,"own":3},
		"network_info":{"a":{"driver":"weave"},"b":{"driver":"weavemesh"},"own":{"driver":"bridge"}}}`
	const container = ` /ns {"container_id":"id","container_name":"web",`
	own := func(command string) string {
		return "netavark --config /c " + command + container +
			`"dns_servers":["192.0.2.1"],"network_info":{"own":{"driver":"bridge"}},"networks":{"own":3},"port_mappings":[80]}` + "\n"
	}
	a := func(command string) string {
		return "weave " + command + container + `"network":{"driver":"weave"},"network_options":1,"port_mappings":[80]}` + "\n"
	}
	b := func(command string) string {
		return "weavemesh " + command + container + `"network":{"driver":"weavemesh"},"network_options":2,"port_mappings":[80]}` + "\n"
	}
	const up, down = "setup", "teardown"
	for _, c := range []struct {
		name, command, failing, input string
		code                          int
		reply, calls                  string
	}{
		{"setup", up, "", request, 0, `{"a":2,"b":3,"own":1}`, own(up) + a(up) + b(up)},
		{"teardown", down, "", request, 0, "", own(down) + a(down) + b(down)},
		{"a refusal undoes the others", up, "weavemesh", request, 1, `{"error":"refused"}`, own(up) + a(up) + b(up) + own(down) + a(down)},
		{"netavark refuses", up, "netavark", request, 1, `{"error":"refused"}`, own(up)},
		{"no such driver", up, "", strings.Replace(request, "weavemesh", "other", 1), 1, "needs the driver other", own(up) + a(up) + own(down) + a(down)},
		{"a later protocol", up, "", `{"networks":[],"network_info":{}}`, 1, "too old for this Podman", ""},
		{"no request", up, "", "null", 1, "read Podman's request", ""},
	} {
		code, reply, calls := adapted(t, c.command, c.failing, c.input)
		if code != c.code || !strings.Contains(reply, c.reply) || calls != c.calls {
			t.Errorf("%s: got %d, %s and the calls\n%s\nwant %d, %s and\n%s", c.name, code, reply, calls, c.code, c.reply, c.calls)
		}
	}
}
