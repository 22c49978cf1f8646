package netnstests

import (
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// createsNetwork creates a network as Podman's driver does. Removing the file of its name removes it.
func (o operator) createsNetwork(name string, subnets ...string) {
	o.t.Helper()
	o.does(fmt.Sprintf(`touch %s; curl -sSf --unix-socket $WEAVE_RUN_DIR/weave-api.sock -H 'Content-Type: application/json' http://weave/network `+
		`-d '{"Name":"%[1]s","New":true,"File":"%s/%[1]s","Subnets":[{"Prefix":"%[3]s"}]}'`, name, o.dir, strings.Join(subnets, `"},{"Prefix":"`)))
}

// serves starts a program with a name in some networks, which greets on port 80.
func (o operator) serves(name, word string, networks ...string) idler {
	o.t.Helper()
	p := o.idle("weave run --name " + name + " --network " + strings.Join(networks, " --network ") + " --")
	greets(o.t, p.NS, ":80", word)
	return p
}

// stops ends a program, and lets go of its namespace.
func (r idler) stops(servers ...io.Closer) {
	r.t.Helper()
	for _, s := range servers {
		must(r.t, s.Close())
	}
	must(r.t, r.Close())
	r.wait()
}

// hostWithNetworks starts a test of what the first host reaches. It has no container; a third host is outside.
//
//	host2: api ── front
//	        └──── back ── db
//	              blog ── db
func hostWithNetworks(t *testing.T, test func(t *testing.T, o, other operator, l *lab.Lab, api idler)) {
	t.Parallel()
	needs(t, "curl", "ip", "ping", "python3", "nft", "busybox")
	asRootAndUser(t, 3, func(t *testing.T, o operator, l *lab.Lab) {
		other := rootOf(t, l.Hosts[1])
		other.launch()
		o.launch(l.Hosts[1].IP + ":6783")
		other.createsNetwork("front", "10.9.1.0/24", "fd09:1::/64")
		other.createsNetwork("back", "10.9.2.0/24")
		other.createsNetwork("blog", "10.9.3.0/24")
		api := other.serves("api", "api.", "front", "back")
		other.serves("db", "shop", "back")
		other.serves("db", "blog", "blog")
		o.until("weave dns-lookup db.blog | grep ^10.9.3.")
		test(t, o, other, l, api)
	})
}

// The host's commands find a container in any network, and ask which one is meant only if that matters.
func TestHostFindsContainersOfNetworks(t *testing.T) {
	area.In(t, area.Long)
	hostWithNetworks(t, func(t *testing.T, o, other operator, l *lab.Lab, api idler) {
		for line, want := range map[string]string{
			"weave nc api 80": "api.", "weave nc api@host2 80": "api.", "weave nc --network blog db 80": "blog", "weave nc db.back:80": "shop",
			"weave nc $(weave dns-lookup --network back db) 80":                                                                      "shop",
			"weave dns-lookup api --network front | cut -d. -f1-3":                                                                   "10.9.1",
			"weave dial --network back api@host2 80 | cut -d. -f-3":                                                                  "10.9.2",
			"weave ping -c 1 db.blog | cut -d. -f-3":                                                                                 "10.9.3",
			"weave trace api db.back 80 | grep -c '^api .* -> db .*(10.9.2'; weave trace db.back api 80 >/dev/null":                  "1",
			"weave trace api db.front | grep -o unknown-name":                                                                        "unknown-name",
			"weave dns-lookup nobody":                                                                                                "",
			"weave trace --network back api db 80 | grep -c 10.9.1; weave trace --network back db api 80 >/dev/null":                 "0",
			"weave run --network blog -- python3 -c 'import socket; print(socket.create_connection((\"db\", 80)).recv(4).decode())'": "blog",
		} {
			o.prints(line, want)
		}
		for line, why := range map[string]string{
			"weave dial db 80":                       "db names different containers in the networks back and blog; choose one, as in db.back or with --network back",
			"weave dns-lookup db":                    "networks back and blog",
			"weave service export 8080 db:80":        "networks back and blog",
			"weave ping --network blog api":          "api is not in the network blog, but in back and front",
			"weave dial --network fornt api 80":      `there is no network "fornt"; did you mean front?`,
			"weave expose --network none":            "choose from back, blog, front, weave",
			"weave trace --network blog api db":      "api is not in the network blog",
			"weave run --network fornt -- true":      "did you mean front?",
			"weave run --network none -- true":       "there is no network none",
			"weave service export 1 api:1 db.blog:1": "are in different networks",
		} {
			bad(t, o.try(line), why)
		}
		if o.user != nil {
			o.does("weave expose --network front 2>&1 | grep 'weave run --network front -- psql' && weave proxy")
			const get = `python3 -c 'import socket, sys; s = socket.create_connection(("127.0.0.1", 1080)); s.sendall(b"CONNECT %%s:80 HTTP/1.1\r\n\r\n" %% sys.argv[1].encode())
f = s.makefile(); code = f.readline().split()[1]; f.readline(); print(f.read(4) if code == "200" else code)' %s`
			greets(t, l.Hosts[2].NS, ":80", "out.")
			through := func(host, want string) { t.Helper(); o.prints(fmt.Sprintf(get, host), want) }
			through("api", "api.")
			through("db.blog", "blog")
			through("db", "404")
			o.does("weave proxy --network back --outside")
			through("db", "shop")
			through("db.blog", "404")
			through(l.Hosts[2].IP, "out.")
			through("localhost", "502")
			through("nobody.weave.local", "404")
			bad(t, o.try("weave proxy --outside 0.0.0.0:1080"), "as a relay")
			return
		}
		// A command that has joined a network opens neither the host nor a way through it.
		own := netip.MustParsePrefix(o.does("weave ps weave:expose | grep -o '10.9.2.[0-9/]*'")).Addr().String()
		greets(t, o.host.NS, ":81", "host")
		must(t, o.host.Sysctl("net/ipv4/ip_forward", "1"))
		blog := o.does("weave dns-lookup db.blog")
		good(t, api.Run(t.Context(), nil, "", "ip", "route", "add", blog, "via", own))
		good(t, l.Hosts[2].Run(t.Context(), nil, "", "ip", "route", "add", blog, "via", o.host.IP))
		for from, to := range map[*lab.NS][]string{api.NS: {own + ":81", blog + ":80"}, l.Hosts[2].NS: {blog + ":80"}} {
			for _, addr := range to {
				if word, _, err := greeting(from, addr); err == nil {
					t.Errorf("%s reaches %s: %s", from.Name, addr, word)
				}
			}
		}
		o.does("nft list chain inet weave forward | grep -E 'counter packets [1-9].* nothing from weave-n'")
		o.does("weave expose --network back")
		greeted(t, api.NS, own+":81", "host")
		greeted(t, o.host.NS, o.does("weave dns-lookup db")+":80", "shop")
		o.prints("weave dns-lookup db.back", o.does("busybox nslookup -type=a db.weave.local 169.254.64.54 | sed -n 's/^Address: //p'"))
	})
}

// An exposed address and a service stay in their network across a restart and a reboot, and return when the network is created again.
func TestHostFollowsNetworks(t *testing.T) {
	area.In(t, area.Long)
	hostWithNetworks(t, func(t *testing.T, o, other operator, l *lab.Lab, api idler) {
		other.createsNetwork("wiki", "10.9.4.0/24")
		outside, port := l.Hosts[2].NS, o.host.IP+":8080"
		addresses := strings.Fields(o.does("weave expose --network front -h gate.weave.local"))
		if len(addresses) != 2 {
			t.Fatalf("the host has %v", addresses)
		}
		o.does("weave service export 8080 db.blog:80 && weave service export 127.0.0.1:8081 --network front api:80")
		works := func(want string) {
			t.Helper()
			greeted(t, outside, port, want)
			greeted(t, o.host.NS, "127.0.0.1:8081", "api.")
			other.until("weave run --network front -- ping -4 -c 1 -W 1 gate | grep " + addresses[0])
			other.until("weave run --network front -- ping -6 -c 1 -W 1 gate")
		}
		works("blog")
		o.does("weave ipam check")
		other.prints("weave run --network back -- getent hosts gate || echo unknown", "unknown")

		other.does("printf 'group host name gate\ngroup db name db\ndeny host -> db\ndefault allow\n' | weave policy set -")
		eventually(t, settle, func() error {
			if _, c, err := greeting(outside, port); err == nil {
				return fmt.Errorf("the policy does not apply: %v", c.Close())
			}
			return nil
		})
		other.does("weave policy clear")
		greeted(t, outside, port, "blog")

		_, open, err := greeting(outside, port)
		must(t, err)
		defer open.Close()
		if o.does("weave stop"); o.user == nil {
			greeted(t, outside, port, "blog") // by the kernel
		}
		o.launch(l.Hosts[1].IP + ":6783")
		if works("blog"); o.user == nil {
			must(t, open.SetDeadline(time.Now().Add(soon)), stillEchoes(open))
			must(t, o.host.PowerOff(), o.host.PowerOn())
			o.launch(l.Hosts[1].IP + ":6783")
			works("blog")
			o.does("ip -o link | grep -o 'weave-n[0-9]*' | xargs -n1 ip link delete")
			works("blog")
		}

		// The host keeps nobody from removing a network, and its service never moves to the db of another.
		wiki := other.idle("weave run --name db --network wiki --")
		server := greets(t, wiki.NS, ":80", "wiki")
		o.until("weave service bind 8080 --network wiki db:80 2>&1 | wc -c | grep -x 0")
		greeted(t, outside, port, "wiki")
		wiki.stops(server)
		other.does("rm wiki")
		o.until("weave status | grep 'this host waits to join the network wiki'")
		o.until("weave service list | grep 'db:80 - down' && ! weave ps | grep -E '10.9.[34].'")
		other.createsNetwork("wiki", "10.9.5.0/24")
		other.serves("db", "new.", "wiki")
		works("new.")

		o.does("weave service remove 8080 8081")
		o.prints("weave hide --network front", strings.Join(addresses, " "))
		o.until("! weave ps | grep 10.9. && ! ip link | grep weave-n && ! weave status | grep Warning")
		other.until("! weave status dns | grep gate")
	})
}

// stillEchoes checks that an open connection to a greeting server still works.
func stillEchoes(c io.ReadWriter) error {
	if _, err := io.WriteString(c, "ping"); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 4))
	return err
}
