package cni

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// plugin returns a fixed answer and records its calls.
type plugin struct {
	gives Result
	err   error
	asked []string
}

func (p *plugin) note(c *Call) error {
	p.asked = append(p.asked, c.Command+" "+c.Container)
	return p.err
}

func (p *plugin) Add(ctx context.Context, c *Call) (Result, error) {
	if !c.Config.IPAM.Ours() {
		r, err := c.Delegate(ctx)
		return r, errors.Join(err, p.note(c), c.Undo(ctx))
	}
	return c.After(p.gives), p.note(c)
}
func (p *plugin) Del(_ context.Context, c *Call) error    { return p.note(c) }
func (p *plugin) Check(_ context.Context, c *Call) error  { return p.note(c) }
func (p *plugin) Status(_ context.Context, c *Call) error { return p.note(c) }
func (p *plugin) GC(_ context.Context, c *Call) error     { return p.note(c) }

func serve(t *testing.T, p *plugin, command, config string, env ...string) (string, int) {
	t.Helper()
	var out bytes.Buffer
	code := Serve(t.Context(), p, append([]string{"CNI_COMMAND=" + command, "CNI_CONTAINERID=c", "CNI_IFNAME=eth0", "CNI_NETNS=/n"}, env...), strings.NewReader(config), &out)
	return out.String(), code
}

func sample() Result {
	gateway := netip.MustParseAddr("10.0.0.1")
	return Result{
		Interfaces: []Interface{{Name: "eth0", MAC: "02:00:00:00:00:01", MTU: 1376, Sandbox: "/n"}, {Name: "veth"}},
		IPs: []IP{
			{Interface: new(int), Address: netip.MustParsePrefix("10.0.0.7/24"), Gateway: &gateway},
			{Interface: new(int), Address: netip.MustParsePrefix("fd00::7/64")},
		},
		Routes: []Route{{To: netip.MustParsePrefix("0.0.0.0/0"), Via: gateway}, {To: netip.MustParsePrefix("fd01::/64")}},
		DNS:    DNS{NameServers: []string{"10.0.0.53"}},
	}
}

// A result survives encoding and decoding in every version, as far as that version can express it.
func TestResults(t *testing.T) {
	for _, version := range Versions() {
		text, code := serve(t, &plugin{gives: sample()}, "ADD", `{"name":"n","cniVersion":"`+version+`"}`)
		if code != 0 || !strings.Contains(text, `"cniVersion": "`+version+`"`) {
			t.Errorf("%s: %d %s", version, code, text)
		}
		got, err := decode([]byte(text))
		if err != nil || len(got.IPs) != 2 || got.IPs[0].Address.String() != "10.0.0.7/24" || got.IPs[0].Gateway.String() != "10.0.0.1" || len(got.Routes) != 2 || got.DNS.IsZero() {
			t.Errorf("%s: %v, %+v from\n%s", version, err, got, text)
		}
		if strings.Contains(text, `"version"`) != (version >= "0.3.0" && version < "1.0.0") || strings.Contains(text, `"mtu"`) != (version >= "1.1.0") {
			t.Errorf("%s has\n%s", version, text)
		}
	}
}

// A plugin in the middle of a chain appends to the previous result.
func TestPreviousResult(t *testing.T) {
	before, _ := json.Marshal(sample().encode("1.0.0"))
	text, code := serve(t, &plugin{gives: sample()}, "ADD", `{"name":"n","cniVersion":"1.0.0","prevResult":`+string(before)+`}`)
	got, err := decode([]byte(text))
	if code != 0 || err != nil || len(got.Interfaces) != 4 || len(got.IPs) != 4 || *got.IPs[1].Interface != 0 || *got.IPs[3].Interface != 2 {
		t.Errorf("%d, %v: %s", code, err, text)
	}
	c := &Call{Namespace: "/n", Config: Config{Previous: before}, previous: sample()}
	if err := c.Expect("eth0", []netip.Prefix{sample().IPs[0].Address}); err == nil || !strings.Contains(err.Error(), "fd00::7/64") {
		t.Errorf("an address is missing: %v", err)
	}
	if err := c.Expect("eth1", nil); err != nil {
		t.Errorf("of another interface: %v", err)
	}
}

// Every field of prevResult is passed on.
func TestPreviousFields(t *testing.T) {
	const previous = `{"cniVersion":"1.1.0",
		"interfaces":[{"name":"net1","mac":"02:00:00:00:00:09","mtu":9000,"sandbox":"/n","socketPath":"/run/vhost.sock","pciID":"0000:03:00.1"}],
		"ips":[{"interface":0,"address":"10.1.0.2/24","gateway":"10.1.0.1"}],
		"routes":[{"dst":"10.2.0.0/16","gw":"10.1.0.1","mtu":1400,"advmss":1360,"priority":7,"table":0,"scope":0}],
		"dns":{"nameservers":["10.1.0.53"],"domain":"d","search":["s"],"options":["ndots:1"]}}`
	text, _ := serve(t, &plugin{}, "ADD", `{"name":"n","cniVersion":"1.1.0","prevResult":`+previous+`}`)
	var want, got any
	if err := errors.Join(json.Unmarshal([]byte(previous), &want), json.Unmarshal([]byte(text), &got)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v: %s", err, text)
	}
}

func TestAliases(t *testing.T) {
	for text, want := range map[string][]string{`["a","b"]`: {"a", "b"}, `{"n":["a"],"other":["b"]}`: {"a"}, `null`: nil} {
		var c Config
		if err := json.Unmarshal([]byte(`{"name":"n","runtimeConfig":{"aliases":`+text+`}}`), &c); err != nil || !slices.Equal(c.Aliases(), want) {
			t.Errorf("%s: %q, %v", text, c.Aliases(), err)
		}
	}
}

// Another IPAM plugin is run with the same request, and again to release addresses that cannot be used.
func TestDelegate(t *testing.T) {
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	script := "#!/bin/sh\necho $CNI_COMMAND $(cat) >>" + log + `
[ "$CNI_COMMAND" != ADD ] || echo '{"cniVersion":"0.4.0","ips":[{"version":"4","address":"10.9.0.2/24"}]}'
`
	if err := os.WriteFile(filepath.Join(dir, "other"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	const config = `{"name":"n","cniVersion":"1.0.0","ipam":{"type":"other","subnet":["theirs"]}}`
	if text, code := serve(t, &plugin{}, "ADD", config, "CNI_PATH="+dir); code != 0 || !strings.Contains(text, "10.9.0.2/24") {
		t.Errorf("%d %s", code, text)
	}
	if said, err := os.ReadFile(log); err != nil || string(said) != "ADD "+config+"\nDEL "+config+"\n" {
		t.Errorf("%v: %s", err, said)
	}
	for _, name := range []string{"none", "../other", "log"} {
		if text, code := serve(t, &plugin{}, "ADD", strings.Replace(config, "other", name, 1), "CNI_PATH="+dir); code == 0 || !strings.Contains(text, `"code": 7`) {
			t.Errorf("%s: %d %s", name, code, text)
		}
	}
}

// Every failure has the specification's error code.
func TestErrors(t *testing.T) {
	for _, c := range []struct {
		command, config, want string
		env                   []string
	}{
		{"ADD", `{"cniVersion":"1.0.0"}`, `"code": 7`, nil},
		{"ADD", `{"cniVersion":"1.0.0","name":"n"}`, `"code": 4`, []string{"CNI_ARGS=x"}},
		{"ADD", `{"cniVersion":"1.0.0","name":"n"}`, `"code": 4`, []string{"CNI_NETNS="}},
		{"ADD", `{"cniVersion":"1.0.0","name":"n"}`, `"msg": "why"`, nil},
		{"ADD", `{"cniVersion":"1.0.0","name":"n","runtimeConfig":{"aliases":"a"}}`, `"code": 6`, nil},
		{"ADD", `{"cniVersion":"1.0.0","name":"n","prevResult":{"ips":1}}`, `"code": 6`, nil},
		{"DEL", `[]`, `"code": 6`, nil},
		{"", ``, `"code": 6`, nil},
		{"STATUS", `{"cniVersion":"7","name":"n"}`, `"code": 1`, nil},
	} {
		if text, code := serve(t, &plugin{err: errors.New("why")}, c.command, c.config, c.env...); code != 1 || !strings.Contains(text, c.want) {
			t.Errorf("%s %s: %d %s, not %s", c.command, c.config, code, text, c.want)
		}
	}
	p := &plugin{}
	if text, code := serve(t, p, "DEL", `{"cniVersion":"1.0.0","name":"n"}`, "CNI_NETNS="); code != 0 || text != "" || len(p.asked) != 1 {
		t.Errorf("a container whose namespace has gone: %d %s %v", code, text, p.asked)
	}
	if text, code := serve(t, p, "VERSION", ""); code != 0 || !strings.Contains(text, "1.1.0") {
		t.Errorf("%d %s", code, text)
	}
}

// Errors in a configuration name the key or the line.
func TestDecodeErrors(t *testing.T) {
	for config, want := range map[string]string{
		`{"mtu":"1200"}`:                  `"mtu" should be a whole number`,
		`{"hairpinMode":"true"}`:          `"hairpinMode" should be true or false`,
		`{"ipam":{"routes":{}}}`:          `"ipam.routes" should be a list`,
		`{"ipam":"weave-ipam"}`:           `"ipam" should be an object`,
		`{"ipam":{"type":1}}`:             `"ipam.type" should be a string`,
		`{"runtimeConfig":{"aliases":1}}`: `"runtimeConfig.aliases" should be`,
		`{"ipam":{"gateway":"10.0.0"}}`:   `"ipam": ParseAddr("10.0.0")`,
		"{\n“mtu”: 1}":                    "line 2: “ is a curly quote",
		"{\n\"mtu\": 1 # less\n}":         "line 2: invalid character '#'",
	} {
		if _, err := read(nil, strings.NewReader(config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", config, err, want)
		}
	}
}
