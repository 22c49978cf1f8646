package netnstests

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// cniResult holds the fields of a CNI plugin's output that tests check.
type cniResult struct {
	CNIVersion string
	Interfaces []struct{ Name, MAC, Sandbox string }
	IPs        []struct {
		Interface        *int
		Address, Gateway string
	}
	Routes []struct{ Dst, GW string }
	Code   int
	Msg    string
}

func (r cniResult) address(t *testing.T) string {
	t.Helper()
	if len(r.IPs) == 0 {
		t.Fatalf("no address in %+v", r)
	}
	a, _, _ := strings.Cut(r.IPs[0].Address, "/")
	return a
}

// cniHost is a host with weave's CNI plugins and the standard ones.
type cniHost struct {
	*lab.Host
	bin, conf string
}

// withCNI installs the CNI plugins on a host. The area hosts goes without the standard ones, which make test does not install.
func withCNI(t *testing.T, h *lab.Host) cniHost {
	t.Helper()
	dir := t.TempDir()
	c := cniHost{h, filepath.Join(dir, "bin"), filepath.Join(dir, "net.d")}
	must(t, os.Mkdir(c.bin, 0o755))
	setup := []string{"setup-cni", "--bin-dir", c.bin, "--conf-dir", c.conf}
	if area.Selected(area.Hosts) {
		warned(t, h, "there is no portmap", setup...)
		return c
	}
	if err := linkPlugins(c.bin); err != nil {
		skip.Because(t, err)
	}
	run(t, h, setup...)
	return c
}

// tool runs cnitool, which calls CNI plugins as a runtime would.
func (c cniHost) tool(t *testing.T, command, network, namespace string, env ...string) (cniResult, lab.Result) {
	t.Helper()
	path := os.Getenv("CNITOOL")
	if path == "" {
		skip.Because(t, "CNITOOL names no cnitool: make test builds it")
	}
	r := c.Run(t.Context(), append(env, "CNI_PATH="+c.bin, "NETCONFPATH="+c.conf, "WEAVE_RUN_DIR="+c.RunDir, "WEAVE_STATE_DIR="+c.StateDir), "", path, command, network, namespace)
	var out cniResult
	if r.Stdout != "" {
		must(t, json.Unmarshal([]byte(r.Stdout), &out))
	}
	return out, r
}

// call runs one of weave's plugins directly, as a runtime does.
func (c cniHost) call(t *testing.T, plugin, command, config string, env ...string) (cniResult, lab.Result) {
	t.Helper()
	r := c.Run(context.Background(), append(env, "CNI_COMMAND="+command, "CNI_PATH="+c.bin, "WEAVE_RUN_DIR="+c.RunDir, "WEAVE_STATE_DIR="+c.StateDir), config, filepath.Join(c.bin, plugin))
	var out cniResult
	if r.Stdout != "" {
		must(t, json.Unmarshal([]byte(r.Stdout), &out))
	}
	return out, r
}

// CNI containers on two hosts reach each other, and reach the outside through their hosts.
func TestCNI(t *testing.T) {
	area.In(t, area.Hosts, area.Long)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	one, two := withCNI(t, l.Hosts[0]), withCNI(t, l.Hosts[1])
	a, err := one.NewContainer()
	must(t, err)
	b, err := two.NewContainer()
	must(t, err)
	first, r := one.tool(t, "add", "weave", a.Path())
	good(t, r)
	second, r := two.tool(t, "add", "weave", b.Path())
	good(t, r)
	pings(t, a, second.address(t), settle)
	pings(t, b, first.address(t), settle)
	pings(t, a, two.IP, settle) // routed through its own host
	if len(first.Interfaces) != 2 || first.Interfaces[0].Sandbox != a.Path() || first.IPs[0].Interface == nil || len(first.IPs) != 2 {
		t.Errorf("the result is %+v", first)
	}
	good(t, ran(one.tool(t, "check", "weave", a.Path())))
	must(t, a.DelAddr("eth0", first.IPs[0].Address))
	if _, r := one.tool(t, "check", "weave", a.Path()); !strings.Contains(r.Stderr, "address") || r.RC == 0 {
		t.Errorf("an address is gone, and check says %v", r)
	}
	for range 2 {
		good(t, ran(one.tool(t, "del", "weave", a.Path())))
	}
	if text := run(t, l.Hosts[0], "ps"); strings.Count(text, "\n") != 1 {
		t.Errorf("left behind: %s", text)
	}
}

// ran drops the parsed result.
func ran(_ cniResult, r lab.Result) lab.Result { return r }

// linkAll creates a symlink in dir for each file.
func linkAll(dir string, files []string) error {
	for _, path := range files {
		if err := os.Symlink(path, filepath.Join(dir, filepath.Base(path))); err != nil {
			return err
		}
	}
	return nil
}

// Each CNI version gets results in its own format. Every call gets an answer, and every error has a CNI error code.
func TestCNICalls(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := withCNI(t, l.Hosts[0])
	ns, err := h.NewContainer()
	must(t, err)
	env := []string{"CNI_CONTAINERID=c1", "CNI_IFNAME=eth0", "CNI_NETNS=" + ns.Path(), "CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web"}
	config := func(version, more string) string {
		return fmt.Sprintf(`{"cniVersion":%q,"name":"n","type":"weave-net"%s}`, version, more)
	}
	fails := func(code int, why, command, config string, env ...string) {
		t.Helper()
		if got, r := h.call(t, "weave-net", command, config, env...); r.RC == 0 || got.Code != code || !strings.Contains(got.Msg, why) {
			t.Errorf("%s %s: %v, not code %d with %q", command, config, r, code, why)
		}
	}
	fails(11, "weave launch", "ADD", config("1.0.0", ""), env...)
	fails(50, "weave launch", "STATUS", config("1.1.0", ""))
	good(t, ran(h.call(t, "weave-net", "DEL", config("1.0.0", ""), env...)))
	launch(t, l.Hosts[0])
	good(t, ran(h.call(t, "weave-net", "STATUS", config("1.1.0", ""))))
	if _, r := h.call(t, "weave-net", "VERSION", `{"cniVersion":"9.0.0"}`); !strings.Contains(r.Stdout, `"0.3.0"`) || r.RC != 0 {
		t.Errorf("its versions: %v", r)
	}
	for version, want := range map[string]string{
		"": `"ip4"`, "0.2.0": `"ip4"`, "0.3.0": `"version": "4"`, "0.3.1": `"version": "6"`, "0.4.0": `"version": "4"`, "1.0.0": `"interface": 0`, "1.1.0": `"mtu"`,
	} {
		got, r := h.call(t, "weave-net", "ADD", config(version, ""), env...)
		if good(t, r); !strings.Contains(r.Stdout, want) || version != "" && got.CNIVersion != version {
			t.Errorf("version %q has no %s:\n%s", version, want, r.Stdout)
		}
		good(t, ran(h.call(t, "weave-net", "DEL", config(version, `,"prevResult":`+r.Stdout), env...)))
		good(t, ran(h.call(t, "weave-net", "DEL", config(version, ""), env[0], env[1], "CNI_NETNS=")))
	}
	fails(1, "1.1.0", "ADD", config("2.0.0", ""), env...)
	fails(2, "Gateway functionality not supported", "ADD", config("1.0.0", `,"isGateway":true`), env...)
	fails(2, "IP Masquerading functionality not supported", "ADD", config("1.0.0", `,"ipMasq":true`), env...)
	fails(4, "CNI_IFNAME is missing", "ADD", config("1.0.0", ""), env[0], env[2])
	fails(4, "no command", "RUN", config("1.0.0", ""))
	fails(6, "cannot decode", "ADD", "{", env...)
	fails(7, "10.32.0.0/16", "ADD", config("1.0.0", `,"ipam":{"subnet":"x"}`), env...)
	fails(7, "no network none", "ADD", config("1.0.0", `,"network":"none"`), env...)
	fails(7, "no plugin \"none\"", "ADD", config("1.0.0", `,"ipam":{"type":"none"}`), env...)
	fails(7, "does not exist", "ADD", config("1.0.0", ""), env[0], env[1], "CNI_NETNS=/run/netns/none")
	fails(7, "host", "ADD", config("1.0.0", ""), env[0], env[1], "CNI_NETNS=/proc/self/ns/net")
	if text := run(t, l.Hosts[0], "ps"); strings.Count(text, "\n") != 1 {
		t.Errorf("left behind: %s", text)
	}

	t.Run("options", func(t *testing.T) { // the options of Weave Net's plugin, and those that runtimes pass
		options := `,"hairpinMode":false,"mtu":1300,"ipam":{"subnet":"10.40.1.0/24","gateway":"10.40.1.200","routes":[{"dst":"10.99.0.0/24"}]},"dns":{"nameservers":["10.0.0.10"]},
			"runtimeConfig":{"ips":["10.40.1.7/24"],"mac":"02:11:22:33:44:55"}`
		got, r := h.call(t, "weave-net", "ADD", config("1.0.0", options), env...)
		good(t, r)
		if got.IPs[0].Address != "10.40.1.7/24" || got.Interfaces[0].MAC != "02:11:22:33:44:55" || len(got.Routes) != 1 || got.Routes[0].GW != "10.40.1.200" || !strings.Contains(r.Stdout, "10.0.0.10") {
			t.Errorf("%s", r.Stdout)
		}
		links := good(t, ns.Run(t.Context(), nil, "", "sh", "-c", "ip link show eth0; ip route"))
		if !strings.Contains(links, "mtu 1300") || !strings.Contains(links, "10.99.0.0/24 via 10.40.1.200") || strings.Contains(links, "default via") {
			t.Errorf("the container has\n%s", links)
		}
		if text := good(t, h.Run(t.Context(), nil, "", "bridge", "-d", "link", "show", "dev", got.Interfaces[1].Name)); !strings.Contains(text, "hairpin off") {
			t.Errorf("its port: %s", text)
		}
		good(t, ran(h.call(t, "weave-net", "CHECK", config("1.0.0", `,"prevResult":`+r.Stdout), env...)))
		must(t, ns.DelAddr("eth0", got.IPs[0].Address))
		fails(101, "no longer has the address 10.40.1.7/24", "CHECK", config("1.0.0", `,"prevResult":`+r.Stdout), env...)
	})
	t.Run("gc", func(t *testing.T) {
		valid := `,"cni.dev/valid-attachments":[{"containerID":"c1","ifname":"eth0"}]`
		good(t, ran(h.call(t, "weave-net", "GC", config("1.1.0", valid))))
		fails(101, "", "CHECK", config("1.1.0", ""), env...) // the interface still exists
		good(t, ran(h.call(t, "weave-net", "GC", config("1.1.0", ""))))
		fails(3, "no interface eth0", "CHECK", config("1.1.0", ""), env...)
	})
	t.Run("ipam", func(t *testing.T) { // an IPAM plugin returns only its own addresses
		env := []string{"CNI_CONTAINERID=c2", "CNI_IFNAME=eth1", env[2]}
		chained := config("1.0.0", `,"ipam":{"type":"weave-ipam"},"prevResult":{"interfaces":[{"name":"lo"}],"ips":[{"address":"192.0.2.1/24"}]}`)
		if got, r := h.call(t, "weave-ipam", "ADD", chained, env...); len(got.IPs) != 1 || len(got.Interfaces) != 0 || got.address(t) == "192.0.2.1" {
			t.Errorf("%v", r)
		}
		good(t, ran(h.call(t, "weave-ipam", "DEL", chained, env...)))
	})
	// other is an IPAM plugin that logs its commands.
	commands := filepath.Join(t.TempDir(), "commands")
	must(t, os.WriteFile(filepath.Join(h.bin, "other"), []byte(`#!/bin/sh
echo $CNI_COMMAND >>`+commands+`
[ $CNI_COMMAND != ADD ] || echo '{"ips":[{"address":"192.0.2.2/24","gateway":"192.0.2.1"},{"address":"2001:db8::2/64"}],"routes":[{"dst":"2001:db8:1::/64"},
	{"dst":"198.51.100.0/24","mtu":1200,"advmss":1100,"priority":7,"table":9},{"dst":"203.0.113.0/24","scope":253}]}'
`), 0o755))
	delegated := config("1.1.0", `,"ipam":{"type":"other"},"runtimeConfig":{"aliases":["www"]}`)
	t.Run("delegated", func(t *testing.T) {
		got, r := h.call(t, "weave-net", "ADD", delegated, env...)
		result, routes := good(t, r), good(t, ns.Run(t.Context(), nil, "", "ip", "route", "show", "table", "all"))
		for _, want := range []string{`"mtu": 1200`, `"advmss": 1100`, `"priority": 7`, `"table": 9`, `"scope": 253`, `"gateway": "192.0.2.1"`, "2001:db8:1::/64"} {
			if !strings.Contains(result, want) {
				t.Errorf("no %s in %s", want, result)
			}
		}
		for _, want := range []string{"198.51.100.0/24 via 192.0.2.1 dev eth0 table 9 metric 7 onlink mtu 1200 advmss 1100", "203.0.113.0/24 dev eth0 scope link", "2001:db8:1::/64 dev eth0"} {
			if !strings.Contains(routes, want) {
				t.Errorf("no %q in\n%s", want, routes)
			}
		}
		if text := run(t, l.Hosts[0], "dns-lookup", "www"); !strings.Contains(text, got.address(t)) {
			t.Errorf("the alias has the addresses %q", text)
		}
	})
	t.Run("small", func(t *testing.T) { // an MTU below 1280 leaves IPv6 out
		got, r := h.call(t, "weave-net", "ADD", config("1.1.0", `,"ipam":{"type":"other"},"mtu":1200`), env...)
		if len(got.IPs) != 1 || got.IPs[0].Gateway != "192.0.2.1" || strings.Contains(r.Stdout, "2001:") {
			t.Error(r)
		}
	})
	t.Run("down", func(t *testing.T) { // DEL must work while weave is stopped
		good(t, ran(h.call(t, "weave-net", "ADD", config("1.0.0", ""), env...)))
		run(t, l.Hosts[0], "stop")
		good(t, ran(h.call(t, "weave-net", "DEL", config("1.0.0", ""), env...)))
		if text := good(t, ns.Run(t.Context(), nil, "", "ip", "-o", "link")); strings.Contains(text, "eth0") {
			t.Errorf("it still has %s", text)
		}
		good(t, ran(h.call(t, "weave-net", "DEL", delegated, env[0], env[1], "CNI_NETNS="+commands))) // a namespace that is unmounted already
		fails(11, "weave launch", "GC", delegated)
		if text, err := os.ReadFile(commands); err != nil || string(text) != "ADD\nADD\nDEL\nGC\n" {
			t.Errorf("the address manager got %q, %v", text, err)
		}
		launch(t, l.Hosts[0])
		eventually(t, settle, func() error {
			if text := run(t, l.Hosts[0], "ps"); strings.Count(text, "\n") != 1 {
				return fmt.Errorf("the next daemon has %s", text)
			}
			return nil
		})
	})
}

// Other plugins can use weave-ipam, weave-net can use other IPAM plugins, and chained plugins work on weave-net's interface.
func TestCNIWithOtherPlugins(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := withCNI(t, l.Hosts[0])
	launch(t, l.Hosts[0])
	for name, plugins := range map[string]string{
		"bridge":  `{"type":"bridge","bridge":"br9","isGateway":true,"ipam":{"type":"weave-ipam","subnet":"10.41.0.0/24","gateway":"10.41.0.254","routes":[{"dst":"0.0.0.0/0"}]}}`,
		"macvlan": `{"type":"macvlan","master":"eth0","ipam":{"type":"weave-ipam","subnet":"10.42.0.0/24"}}`,
		"local":   `{"type":"weave-net","ipam":{"type":"host-local","subnet":"10.43.0.0/24","dataDir":"` + t.TempDir() + `"}}`,
		"chain": `{"type":"weave-net","capabilities":{"ips":true}},{"type":"portmap","capabilities":{"portMappings":true}},
			{"type":"bandwidth","ingressRate":1000000,"ingressBurst":1000000},{"type":"tuning","sysctl":{"net.core.somaxconn":"500"}}`,
	} {
		text := fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"plugins":[%s]}`, name, plugins)
		must(t, os.WriteFile(filepath.Join(h.conf, name+".conflist"), []byte(text), 0o644))
	}
	for name, want := range map[string]string{"bridge": "10.41.0.", "macvlan": "10.42.0.", "local": "10.43.0.", "chain": "10."} {
		t.Run(name, func(t *testing.T) {
			ns, err := h.NewContainer()
			must(t, err)
			got, r := h.tool(t, "add", name, ns.Path(), `CAP_ARGS={"portMappings":[{"hostPort":8080,"containerPort":80,"protocol":"tcp"}]}`)
			if good(t, r); !strings.HasPrefix(got.address(t), want) || len(got.Interfaces) == 0 {
				t.Errorf("%s", r.Stdout)
			}
			if text := good(t, ns.Run(t.Context(), nil, "", "ip", "-o", "addr")); !strings.Contains(text, got.IPs[0].Address) {
				t.Errorf("it has %s", text)
			}
			if name == "chain" {
				if text := good(t, h.Run(t.Context(), nil, "", "tc", "qdisc", "show", "dev", got.Interfaces[1].Name)); !strings.Contains(text, "tbf") {
					t.Errorf("its bandwidth is not limited: %s", text)
				}
				if text := good(t, ns.Run(t.Context(), nil, "", "cat", "/proc/sys/net/core/somaxconn")); text != "500" {
					t.Errorf("it is not tuned: %s", text)
				}
			}
			for range 2 {
				good(t, ran(h.tool(t, "del", name, ns.Path())))
			}
		})
	}
}

// A MAC address set by a chained plugin is accepted. One set by the container itself counts as forged.
func TestCNITunedMAC(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 1})
	h := withCNI(t, l.Hosts[0])
	const tuned, checked, forged = "02:11:22:33:44:01", "02:11:22:33:44:02", "02:11:22:33:44:03"
	chain := `{"cniVersion":"1.0.0","name":"tuned","plugins":[{"type":"weave-net"},{"type":"tuning","mac":"` + tuned + `","mtu":1300}]}`
	must(t, os.WriteFile(filepath.Join(h.conf, "tuned.conflist"), []byte(chain), 0o644))
	ns, err := h.NewContainer()
	must(t, err)
	got, r := h.tool(t, "add", "tuned", ns.Path())
	good(t, r)
	pings(t, ns, got.IPs[0].Gateway, settle) // containerd sends no CHECK
	good(t, ran(h.tool(t, "check", "tuned", ns.Path())))
	run(t, l.Hosts[0], "stop")
	launch(t, l.Hosts[0])
	shown := good(t, ns.Run(t.Context(), nil, "", "ip", "addr", "show", "eth0"))
	for _, want := range []string{tuned, "mtu 1300", "fe80::11:22ff:fe33:4401/64"} {
		if !strings.Contains(shown, want) {
			t.Errorf("after a restart there is no %q in\n%s", want, shown)
		}
	}
	pings(t, ns, got.IPs[0].Gateway, settle)
	good(t, ran(h.tool(t, "del", "tuned", ns.Path())))

	// This runtime saves no result.
	env, config := []string{"CNI_CONTAINERID=c1", "CNI_IFNAME=eth0", "CNI_NETNS=" + ns.Path()}, `{"cniVersion":"1.0.0","name":"n","type":"weave-net"`
	got, r = h.call(t, "weave-net", "ADD", config+"}", env...)
	check := config + `,"prevResult":` + strings.Replace(good(t, r), got.Interfaces[0].MAC, checked, 1) + "}"
	good(t, ns.Run(t.Context(), nil, "", "ip", "link", "set", "eth0", "address", forged))
	if got, r := h.call(t, "weave-net", "CHECK", check, env...); got.Code != 101 || !strings.Contains(got.Msg, forged) {
		t.Errorf("CHECK with a forged address: %v", r)
	}
	if r := ns.Run(t.Context(), nil, "", "ping", "-c1", "-W0.3", got.IPs[0].Gateway); r.RC != 1 {
		t.Errorf("ping from a forged address: %v", r)
	}
	good(t, ns.Run(t.Context(), nil, "", "ip", "link", "set", "eth0", "address", checked))
	good(t, ran(h.call(t, "weave-net", "CHECK", check, env...)))
	pings(t, ns, got.IPs[0].Gateway, settle)
}

// setup-cni keeps existing configuration files and mentions them.
func TestSetupCNI(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := withCNI(t, l.Hosts[0])
	setup := func(more ...string) lab.Result {
		t.Helper()
		r := l.Hosts[0].Weave(append([]string{"setup-cni", "--bin-dir", h.bin, "--conf-dir", h.conf}, more...)...)
		good(t, r)
		return r
	}
	file := filepath.Join(h.conf, "10-weave.conflist")
	must(t, os.WriteFile(filepath.Join(h.conf, "00-other.conf"), []byte("{}"), 0o644), os.WriteFile(filepath.Join(h.conf, "10-weave.conf"), []byte(`{"type":"weave-net"}`), 0o644))
	if r := setup("--copy"); !strings.Contains(r.Stderr, "00-other.conf comes before") || strings.Contains(r.Stderr, "does not replace it") {
		t.Errorf("it says %q", r.Stderr)
	}
	if info, err := os.Lstat(filepath.Join(h.bin, "weave-net")); err != nil || !info.Mode().IsRegular() {
		t.Errorf("%v is no copy: %v", info, err)
	}
	if _, err := os.Stat(filepath.Join(h.conf, "10-weave.conf")); err == nil {
		t.Error("an older configuration of weave's would go before this one")
	}
	usual, err := os.ReadFile(file)
	must(t, err)
	changed := strings.Replace(string(usual), `"type": "weave-net",`, `"type": "weave-net", "mtu": 1300,`, 1)
	must(t, os.WriteFile(file, []byte(changed), 0o644))
	if r := setup(); !strings.Contains(r.Stderr, "does not replace it") {
		t.Errorf("it says %q of a file that is changed", r.Stderr)
	}
	must(t, os.WriteFile(file, []byte(`{"cniVersion":"0.3.0","name":"weave","plugins":[{"name":"weave","type":"weave-net","hairpinMode":true}]}`), 0o644))
	setup()
	if text, err := os.ReadFile(file); err != nil || string(text) != string(usual) {
		t.Errorf("a file that leads to another daemon has become %q: %v", text, err)
	}
	setup("--remove")
	for _, path := range []string{file, filepath.Join(h.bin, "weave-net"), filepath.Join(h.bin, "weave-ipam")} {
		if _, err := os.Lstat(path); err == nil {
			t.Errorf("%s is left", path)
		}
	}
	refused(t, l.Hosts[0], 1, "--conf-dir", "setup-cni", "--bin-dir", h.bin, "--conf-dir", "/proc/none")
}
