package netnstests

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// joins gives a new namespace an interface as an engine's plugin does, with a server on port 80. It returns the address.
func (o operator) joins(id, name, network string, aliases []string, labels map[string]string) string {
	o.t.Helper()
	c, err := o.host.NewContainer()
	must(o.t, err)
	request, err := json.Marshal(map[string]any{
		"Container": id, "Interface": "eth0", "Owner": "netavark", "Namespace": fmt.Sprintf("/proc/%d/ns/net", c.PID), "Network": network,
		"Name": name, "Aliases": aliases, "Labels": labels,
	})
	must(o.t, err)
	var reply struct{ Addresses []netip.Prefix }
	text := o.does(fmt.Sprintf(`curl -sSf --unix-socket $WEAVE_RUN_DIR/weave-api.sock -H 'Content-Type: application/json' http://weave/endpoint -d '%s'`, request))
	must(o.t, json.Unmarshal([]byte(text), &reply))
	greets(o.t, c.NS, ":80", id[:4])
	return reply.Addresses[0].Addr().String()
}

// Every verb takes every spelling of a container. Those that act on one host are run on the container's.
func TestSpellings(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "curl")
	l := newLab(t, lab.Config{Hosts: 2})
	far, near := rootOf(t, l.Hosts[0]), rootOf(t, l.Hosts[1])
	near.launch("--allow-capture")
	far.launch(l.Hosts[1].IP)
	near.createsNetwork("shop_back", "10.9.2.0/24")
	id := strings.Repeat("0123abcd", 8)
	labels := map[string]string{"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}
	db := near.joins(id, "shop-db-1", "shop_back", []string{"db"}, labels)
	pod := near.joins(strings.Repeat("9", 64), "dns-1.kube-system", "shop_back", nil, map[string]string{"io.kubernetes.pod.namespace": "kube-system", "io.kubernetes.pod.name": "dns-1"})
	near.joins(strings.Repeat("7", 64), "web", "shop_back", nil, nil)
	far.until("weave dial web 80")

	// Each command prints the container's ADDRESS. Those of the first list are run on the other host.
	anywhere := []string{
		"weave ps --all-hosts WORD",
		"weave dial WORD 80",
		"weave ping -c 1 WORD",
		"weave nc WORD:80 </dev/null | grep -q GREETING && echo ADDRESS",
		"weave dns-lookup WORD",
		"weave policy test web WORD 80",
		"weave trace web WORD 80",
		"weave trace WORD web 80",
		"weave capture -c 1 WORD icmp 2>/dev/null | grep -qa NAME@host2 && echo ADDRESS",
		"weave service export PORT WORD:80 && weave service list | grep ' PORT '; weave service remove PORT",
		"weave expose --network shop_back --publish PORT:WORD:80 && weave service list | grep ' PORT '; weave hide --publish PORT",
	}
	here := []string{
		"weave ps WORD",
		"weave dns-add WORD -h nPORT && weave dns-lookup nPORT && weave dns-remove WORD -h nPORT",
		"weave attach 10.77.0.1/24 WORD >/dev/null && weave ps ADDRESS | grep -q 10.77.0.1/ && weave detach 10.77.0.1/24 WORD && echo ADDRESS",
	}
	words := map[string]string{"kube-system/dns-1": pod}
	for _, word := range []string{"shop-db-1", "SHOP-DB-1", "db", "DB", "db.weave.local", "db.shop_back", "shop/db", id, id[:12], db, "shop/db.shop_back@host2"} {
		words[word] = db
	}
	far.start("exec weave ping -c 9999 -i 0.1 " + db + " >/dev/null")
	far.start("exec weave ping -c 9999 -i 0.1 " + pod + " >/dev/null")
	flows := map[string]*job{}
	for word := range words {
		flows[word] = far.start("weave flows --for 3s --json " + word)
	}
	for word, address := range words {
		r := flows[word].wait()
		if r.Stderr != "" || !strings.Contains(r.Stdout, `"`+address+`"`) || strings.Contains(r.Stdout, `"`+db+`"`) == strings.Contains(r.Stdout, `"`+pod+`"`) {
			t.Errorf("want only the flows of %s: %v", address, r)
		}
	}
	port := 8000
	for word, address := range words {
		port++
		name, greeting := "shop-db-1", id[:4]
		if address == pod {
			name, greeting = "dns-1.kube-system", "9999"
		}
		fill := strings.NewReplacer("WORD", word, "ADDRESS", address, "PORT", strconv.Itoa(port), "NAME", name, "GREETING", greeting).Replace
		for o, lines := range map[*operator][]string{&far: anywhere, &near: here} {
			for _, line := range lines {
				says := ""
				if strings.Contains(line, "attach") && strings.Contains(word, ".shop_back") {
					says = strings.Repeat("WARNING: .shop_back only selects the container; this command changes its addresses in the default network\n", 2)
				}
				if r := o.try(fill(line)); r.RC != 0 || r.Stderr != says || !regexp.MustCompile(regexp.QuoteMeta(address)+`\b`).MatchString(r.Stdout) {
					t.Errorf("%s: want %s: %v", fill(line), address, r)
				}
			}
		}
	}
	for _, line := range []string{"dial nosuch 80", "policy test web nosuch", "capture nosuch", "trace nosuch web"} {
		bad(t, far.try("weave "+line), `no container is called "nosuch"`)
	}
	bad(t, far.try("weave detach shop/db"), "shop/db is on host2")
	bad(t, far.try("weave attach shop/none"), `no running container is called "shop/none"`)

	near.joins(strings.Repeat("5", 64), "shop-db-2", "weave", []string{"db"}, labels)
	for _, word := range []string{"db", "shop/db"} {
		near.until("test $(weave ps " + word + " | wc -l) = 2")
		bad(t, near.try("weave detach "+word), "choose one of them: shop-db-1, shop-db-2")
	}
	warned(t, near.host, "'network disconnect'", "detach", "shop-db-2")
	near.does("weave attach 10.77.0.1/24 web")
	warned(t, near.host, "in all its networks", "dns-add", "web.shop_back", "-h", "both")
	warned(t, near.host, "in all its networks", "dns-remove", "web.shop_back", "-h", "both")
}

// A client has its names before it has connected, but no address in a separate network.
func TestSpellingsOfAClient(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl")
	o := rootOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.launch("--password", "a long password for one host")
	o.createsNetwork("front", "10.9.1.0/24")
	o.joins(strings.Repeat("7", 64), "web", "front", nil, nil)
	good(t, o.try("weave client add --network front phone"))
	o.until("weave policy test phone web; test $? = 2")
	for _, word := range []string{"phone", "PHONE", "phone.weave.local"} {
		bad(t, o.try("weave policy test "+word+" web"), "the client phone is in a separate network only once it has connected")
	}
}

// While a container is away, a similar name or a host of its name gets neither its traffic nor its commands.
func TestNothingStandsInForAContainer(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	o := rootOf(t, h)
	o.launch()
	o.does("weave expose 10.2.1.9/24")
	c, _ := attached(t, h, "10.2.1.1/24", "--name", "db.eu.weave.local")
	greets(t, c.NS, ":80", "a")
	o.until("weave dial db@host1 80 && weave policy test host1 db")
	for _, word := range []string{"db", "host1"} {
		bad(t, o.try("weave dial "+word+" 80"), "no container is called")
		bad(t, o.try("weave detach 10.2.1.1/24 "+word), word)
		if r := o.try("weave service export 8080 " + word + ":80 && weave service remove 8080"); r.RC != 0 || !strings.Contains(r.Stderr, "has no address now") {
			t.Errorf("want an export without an address: %v", r)
		}
	}
}

// A command says what it replaces, removes or cannot find, and still succeeds.
func TestCommandsSayWhatTheyDo(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	o := rootOf(t, h)
	o.launch()
	c, _ := attached(t, h, "10.2.1.1/24", "--name", "one")
	attachTo(t, h, c, "10.2.2.1/24")
	greets(t, c.NS, ":80", "a")
	greets(t, c.NS, ":81", "b")
	for _, step := range [][2]string{
		{"hide", "this host has no address in 10.32.0.0/12 to remove"},
		{"expose 10.2.1.9/24 -h a.example.com", "the name a.example.com is not registered"},
		{"expose 10.2.1.9/24 --publish 8080:one:80", ""},
		{"expose 10.2.1.9/24 --publish 8080:one:80", ""},
		{"expose 10.2.1.9/24 --publish 8080:one:81", "port 8080 to one:81 replaces port 8080 to one:80"},
		{"hide 10.2.1.8/24", "this host has no address 10.2.1.8/24 to remove"},
		{"expose 10.2.1.9/24 -h gate", ""},
		{"hide", "this host has no address in 10.32.0.0/12 to remove"},
		{"dns-remove 10.2.1.9 weave:expose -h gate", ""}, // the name has stayed
		{"hide 10.2.1.9/24", "port 8080 to one:81 is removed with this host's last address"},
		{"detach 10.2.3.1/24 " + c.Name, c.Name + " has no address 10.2.3.1/24 to remove"},
		{"detach " + c.Name, c.Name + " has no address in 10.32.0.0/12 to remove"},
		{"dns-remove -h two " + c.Name, "no name two of " + c.Name},
		{"dns-remove 10.2.2.1 -h one " + c.Name, "for 10.2.2.1"},
		{"dns-add " + c.Name, "has no name of its own to add"},
		{"dns-add --service tcp/80 " + c.Name, ""},
		{"policy clear", "there was no policy"},
	} {
		if r := o.try("weave " + step[0]); r.RC != 0 || !strings.Contains(r.Stderr, step[1]) || (r.Stderr == "") != (step[1] == "") {
			t.Errorf("want %q: %v", step[1], r)
		}
	}
	o.prints("weave dns-lookup one", "10.2.1.1")
	o.prints("weave dns-remove -h one "+c.Name+" 2>&1; weave detach 10.2.2.1/24 "+c.Name+" 2>&1", "10.2.2.1")
}
