package suggest

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/stack/filter"
)

func (n *network) replica(p, service string) api.FlowEnd {
	return n.container(p+"-"+service+"-1", project, p, composed, service)
}

func (n *network) host(peer, nickname string) api.FlowEnd {
	return n.add(filter.Endpoint{Peer: peer, Nickname: nickname, Host: true, Labels: map[string]string{filter.HostLabel: nickname}})
}

// readableLabels calls Labels, and fails the test if weave would refuse a container with one of them.
func readableLabels(t *testing.T, project string, seen []api.SeenFlow, known []api.KnownEnd, comments []string) (string, []string, error) {
	t.Helper()
	text, warnings, err := Labels(project, seen, known, comments)
	var file struct {
		Services map[string]struct{ Labels map[string]string }
	}
	if err := yaml.Unmarshal([]byte(text), &file); err != nil || len(file.Services) == 0 {
		t.Errorf("no services in\n%s%v", text, err)
	}
	for _, service := range file.Services {
		if err := filter.CheckLabels(service.Labels); err != nil {
			t.Error(err)
		}
	}
	return text, warnings, err
}

func TestLabels(t *testing.T) {
	var n network
	web := n.replica("shop", "web")
	db := n.replica("shop", "db")
	cache := n.replica("shop", "cache")
	n.replica("shop", "idle")
	backup := n.container("backup", "app", "tools")
	twin := n.host("00:02", "twin")
	n.host("00:03", "twin")
	got, warnings, err := readableLabels(t, "shop", []api.SeenFlow{
		flow(web, db, "tcp", 5432),
		flow(n.replica("shop", "web"), db, "tcp", 5432),
		flow(backup, db, "tcp", 5432),
		flow(web, db, "icmp", 0),
		flow(web, cache, "icmp", 0),
		flow(twin, cache, "tcp", 53),
		flow(twin, cache, "udp", 53),
		flow(n.replica("edge", "traefik"), web, "tcp", 8000),
		flow(n.replica("edge", "traefik"), web, "tcp", 8001),
		flow(n.add(filter.Endpoint{Client: "phone"}), web, "tcp", 443),
		flow(n.host("00:01", "host1"), web, "tcp", 443),
		{From: address("192.0.2.1"), To: web, Proto: "tcp", Port: 443, Verdict: api.FlowAudited},
		flow(web, n.replica("blog", "db"), "tcp", 1),
		flow(web, n.replica("shop", "x,db"), "tcp", 2),
		denied(flow(backup, web, "tcp", 22)),
		flow(n.container("web"), db, "tcp", 3),
		flow(n.container("$HOME; *"), db, "tcp", 4),
		flow(n.add(filter.Endpoint{}), db, "tcp", 5),
		flow(address(backup.Address.String()), db, "tcp", 6),
	}, flows.KnownEnds(n.owners, ""), []string{"one"})
	const unnamed = " is left out, because no name stands for just its source; rename that, or write the entry yourself\n"
	const want = `# one
# weave sees no traffic that leaves by the engine's own interface, so it suggests no weave.allow-out.
# Warning: $HOME; * -> shop/db tcp/4` + unnamed +
		`# Warning: 10.0.0.5 -> shop/db tcp/6` + unnamed +
		`# Warning: id17 -> shop/db tcp/5` + unnamed +
		`# Warning: tools -> shop/web tcp/22 is left out, because a label or the policy denies it
# Warning: web -> shop/db tcp/3` + unnamed + `services:
  cache:
    labels:
      weave.allow-from: 10.0.0.6 tcp,udp 53; web icmp
  db:
    labels:
      weave.allow-from: backup,web tcp 5432; web icmp
  idle:
    labels:
      weave.allow-from: none
  web:
    labels:
      weave.allow-from: 192.0.2.1,client:phone,host:host1 tcp 443; edge/traefik tcp 8000-8001
`
	if diff := cmp.Diff(want, got); diff != "" || len(warnings) != 5 || err != nil {
		t.Errorf("%v, %q, -want +got:\n%s", err, warnings, diff)
	}
}

// Names that YAML 1.1 or 1.2 would read as other types are quoted.
func TestLabelsKeepNamesAsText(t *testing.T) {
	for _, name := range []string{"no", "on", "y", "true", "null", "1", "010", "0x1f", "1.0", "1e3", "1_000", ".inf", "2027-01-10", "-", "---"} {
		var n network
		e := n.replica("shop", name)
		text, _, err := readableLabels(t, "shop", []api.SeenFlow{flow(e, e, "47", 0)}, flows.KnownEnds(n.owners, ""), nil)
		var file struct {
			Services map[any]map[string]map[string]any
		}
		want := name + " 47"
		if name == "true" || name == "1" || name == "010" { // a label takes these for mistakes
			want = "shop/" + want
		}
		if err != nil || yaml.Unmarshal([]byte(text), &file) != nil || file.Services[name]["labels"]["weave.allow-from"] != want ||
			strings.Contains(text, " "+name+":") {
			t.Errorf("%s is no text in\n%s%v", name, text, err)
		}
	}
}

func TestLabelsOfAbsentProject(t *testing.T) {
	var n network
	for _, want := range []string{"(running: none)", "(running: blog, edge)"} {
		if _, _, err := Labels("shop", nil, flows.KnownEnds(n.owners, ""), nil); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		n.replica("edge", "traefik")
		n.replica("blog", "db")
	}
}
