package netnstests

import (
	"bytes"
	"flag"
	"fmt"
	"image/png"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/browser"
	"weave.example/weave/netns-tests/lab"
)

var picturesDir = flag.String("pictures", "", "write the pictures of the page to this `directory`")

const busyShopPolicy = `group web name web-*
group api name api
group data name db,db-replica,cache
allow * -> web tcp 80
allow web -> api tcp 8080
allow api -> data tcp 5432,6379
allow data -> data tcp 5432
default deny
`

// keepStreaming sends TCP data at a steady rate until the test ends.
func keepStreaming(t *testing.T, from *lab.NS, to string, megabits float64) {
	t.Helper()
	var conn net.Conn
	eventually(t, settle, func() (err error) {
		conn, err = from.Dial(to, time.Second)
		return err
	})
	t.Cleanup(func() { conn.Close() })
	const perSecond = 20
	go func() {
		chunk := make([]byte, int(megabits*1e6/8/perSecond))
		for range time.Tick(time.Second / perSecond) {
			if _, err := conn.Write(chunk); err != nil {
				return
			}
		}
	}()
}

// busyShop builds a shop on four hosts, two of which cannot reach each other directly. It has traffic, a policy, a service and a client.
// It returns the first host, and a container of the front.
func busyShop(t *testing.T) (*lab.Host, *lab.NS) {
	l := newLab(t, lab.Config{Hosts: 4})
	berlin, dublin, oslo, paris := l.Hosts[0], l.Hosts[1], l.Hosts[2], l.Hosts[3]
	must(t, l.BlockUDPBetween(dublin, oslo))
	must(t, l.BlockTCPBetween(dublin, oslo))
	for i, name := range []string{"berlin", "dublin", "oslo", "paris"} {
		l.Hosts[i].Env = append(l.Hosts[i].Env, "WEAVE_PASSWORD=a long password for the shop")
		launch(t, l.Hosts[i], "--nickname", name, berlin.IP)
	}
	spaces, addrs := map[string]*lab.NS{}, map[string]string{}
	for i, c := range []struct {
		name string
		host *lab.Host
		port string
	}{{"web-1", berlin, "80"}, {"web-2", paris, "80"}, {"api", berlin, "8080"}, {"cache", paris, "6379"}, {"db", dublin, "5432"}, {"db-replica", oslo, "5432"}} {
		ip := fmt.Sprintf("10.32.1.%d", i+1)
		spaces[c.name], addrs[c.name] = namedNS(t, c.name), ip+":"+c.port
		run(t, c.host, "attach", "--name", c.name, ip+"/12", c.name)
		lab.Serve(listens(t, spaces[c.name], ":"+c.port), func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
	}
	good(t, berlin.Policy(busyShopPolicy))
	run(t, berlin, "expose")
	good(t, berlin.Weave("service", "export", "8080", "web-1:80"))
	config, err := lab.ParseWGConfig(good(t, berlin.Weave("client", "add", "phone")))
	must(t, err)
	phone, err := l.NewDevice()
	must(t, err)
	tunnel, err := phone.StartTunnel(config)
	must(t, err)
	t.Cleanup(func() { must(t, tunnel.Close()) })
	keepStreaming(t, phone.NS, addrs["web-1"], 0.4)
	keepStreaming(t, spaces["web-2"], addrs["api"], 12)
	keepStreaming(t, spaces["api"], addrs["db"], 31)
	keepStreaming(t, spaces["api"], addrs["cache"], 4)
	keepStreaming(t, spaces["db"], addrs["db-replica"], 7)
	return berlin, spaces["web-2"]
}

// picture saves the window if the flag -pictures is set.
func picture(t *testing.T, b *browser.Tab, name string) {
	t.Helper()
	if *picturesDir == "" {
		return
	}
	b.Eval("scrollTo(0, 0)")
	img, err := png.Decode(bytes.NewReader(b.Picture()))
	var small bytes.Buffer
	must(t, err)
	must(t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, img))
	must(t, os.WriteFile(filepath.Join(*picturesDir, name+".png"), small.Bytes(), 0o644))
}

// showsDenial checks that the map shows a denied connection within two seconds. A busy machine gets three attempts.
func showsDenial(t *testing.T, b *browser.Tab, from *lab.NS, to string) {
	t.Helper()
	const arrows = "texts('#map .arrow.bad')"
	var took time.Duration
	for i := range 3 {
		before, began := b.Eval(arrows), time.Now()
		if conn, err := from.Dial(fmt.Sprint(to, ":", 5432+i), 200*time.Millisecond); err == nil {
			conn.Close()
			t.Fatal("the policy allows the connection")
		}
		b.Wait(fmt.Sprintf("%s !== %q", arrows, before), "true")
		if took = time.Since(began); took < 2*time.Second {
			t.Logf("the denial showed after %v", took)
			return
		}
	}
	t.Errorf("the denial showed after %v", took)
}

// TestPageOfAShop follows the page's links through a network with real traffic. `make pictures` runs it for the pictures in docs.
func TestPageOfAShop(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	berlin, front := busyShop(t)
	b := browser.New(t, berlin.Start)
	b.Open("http://127.0.0.1:6784/")
	b.Shows("#hosts td.name", "berlin", "dublin", "oslo", "paris")
	b.Shows("#problems td.name", "dublin – oslo")
	b.Shows("#links .count", "6")
	b.Wait("texts('#links td.path').startsWith('relayed via ')", "true")
	b.Wait("/no answer by UDP.*; open .*UDP port 6783/.test(texts('#problems td.note'))", "true")
	b.Shows("#clients td:is(.name, .state, .host)", "phone", "connected", "berlin")
	b.Wait("$$('#hosts td.received').every(e => e.textContent.endsWith('Mbit/s'))", "true")
	b.Resize(1280, 924)
	picture(t, b, "page")

	b.Click("nav a", "Map")
	b.Wait("[$$('.node').length, $$('#map .line').length, $$('#map .detour').length]", "4,6,1")
	b.Prefer("dark")
	picture(t, b, "page-map")
	b.Prefer("light")

	b.Click("nav a", "Applications")
	b.Shows("#connections tr:has(.ok) td.port", "tcp/6379", "tcp/5432", "tcp/80", "tcp/5432", "tcp/80", "tcp/8080")
	showsDenial(t, b, front, "10.32.1.5")
	b.Resize(1280, 1146)
	picture(t, b, "page-apps")
	b.Click(".caption text", "denied")
	b.Shows("#rules .chosen .name", "default deny")

	b.Click("nav a", "Services")
	b.Click("td.name a", "8080/tcp")
	b.Click("#targets a", "web-1")
	b.Click("#names a", "web-1.weave.local")
	b.Shows("#names tr:first-child td", "10.32.1.1", "weave", "web-1", "berlin")
	b.Click("#names a", "berlin")
	b.Shows("#containers td.name", "api", "web-1")

	b.Click("nav a", "Policy")
	b.Click("#rules a", "allow * -> web tcp 80")
	b.Shows("#counts td.host", "berlin", "dublin", "oslo", "paris")
	b.Wait("texts('#counts tr:first-child td.packets') > 0", "true")

	b.Resize(390, 780)
	for _, view := range []string{"Map", "Containers", "Overview", "Links"} {
		b.Click("nav a", view)
		b.Shows("nav [aria-current]", view)
		b.Wait("document.documentElement.scrollWidth", "390")
	}
	picture(t, b, "page-phone")

	b.Open("http://127.0.0.1:6784/ui/icon.svg") // nobody watches when the host dies
	must(t, berlin.Lab().Hosts[2].KillAll())
	const denial = "the policy denies it (default deny); allow tcp 8080 from the exporting host"
	for _, args := range [][]string{{"service", "export", "8081", "api:8080"}, {"service", "list"}} {
		if r := berlin.Weave(args...); r.RC != 0 || strings.Count(r.Stderr, denial) != 1 {
			t.Errorf("want one warning that %s: %v", denial, r)
		}
	}
	b.Open("http://127.0.0.1:6784/")
	b.Shows("#problems td.name", "oslo", "8081/tcp on berlin")
	b.Shows("#problems tr:last-child td.note", "api:8080: "+denial)
	b.Wait("[texts('#problems td.note').startsWith('since '), texts('tr.lost td.name')]", "true,db-replica")
	if list := good(t, berlin.Weave("ps", "--all-hosts")); strings.Contains(list, "db-replica") {
		t.Errorf("ps lists a container of the dead host:\n%s", list)
	}
}
