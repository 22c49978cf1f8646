package ui_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/browser"
)

const (
	firstRow = " tbody tr:first-child "
	// hide is an expression that hides or shows the tab. A headless browser has no windows to hide.
	hide = "[Object.defineProperty(document, 'hidden', {value: %v, configurable: true}), document.dispatchEvent(new Event('visibilitychange'))]"
	// seats is an expression for the position on the screen of each node of the map.
	seats = `$$('.node').map(n => { const r = n.querySelector('rect').getBoundingClientRect();
		return n.querySelector('title').textContent + '@' + Math.round(r.x + scrollX) + '/' + Math.round(r.y + scrollY); }).join(' ')`
)

func TestThreeHundredHosts(t *testing.T) {
	area.In(t, area.Long)
	const n = 300
	f := newFleet(n)
	f.first.Hosts[250].Problems = []string{"the disk is full"}
	slow := &f.first.Hosts[0].Links[198]
	slow.Path, slow.Via, slow.Problem, slow.Reason = "relayed", peerName(5)+"(node-5)", "takes a detour", "UDP does not arrive"
	slow.Relay = "node-5"
	b, address := f.show(t)

	b.Shows(".tile strong", "300", "3,000", "44,850", "44.9 Gbit/s")
	b.Shows("#problems td.name", "node-250", "node-0 – node-199")
	b.Shows("#hosts"+firstRow+".name", "node-250")
	b.Shows("td.note", "the disk is full", "takes a detour; UDP does not arrive")

	b.Click("#links footer a", "All 44,850 links")
	b.Shows("#links"+firstRow+":is(.path, .note)", "relayed via node-5", "takes a detour; UDP does not arrive")
	b.Shows("#links footer span", "Page 1 of 897")
	b.Click("th button", "Round trip")
	b.Shows("#links"+firstRow+":is(.host, .name, .rtt)", "node-298", "node-299", "90 ms")
	b.Click("footer button", "Next")
	b.Shows("#links"+firstRow+".host", "node-248")
	b.Wait("$$('tbody tr').length", "50")
	b.Press("/")
	b.Type("relayed")
	b.Shows("#links td.name", "node-199")

	b.Click("nav a", "Policy")
	b.Shows("#rules td.packets", "44,850", "0")
	b.Click("#rules a", "allow web -> db tcp 5432")
	b.Shows("dd", "3", "44,850", "18 kB")
	b.Click("th button", "Packets")
	b.Shows("#counts"+firstRow+"td", "node-299", "299", "60 B")

	b.Click("nav a", "Map")
	b.Wait("[$$('.node').length, $$('#map .line').length, texts('.caption text:first-of-type')]", "12,66,relayed, degraded")
	b.Wait("texts('.node .label').includes('node-250') && texts('figcaption').includes('leaves out 288 hosts')", "true")
	b.Open(address + "#/map/host/" + peerName(0))
	b.Wait("[$$('.node').length, $$('#map .line').length, $$('#map .detour').length]", "13,12,1")

	b.Open(address + "#/?q=newcomer")
	b.Shows(".empty", "Nothing matches the search.")
	h := inventHost(7, n)
	h.Containers[0].Name = "newcomer"
	f.send(h)
	b.Shows("#containers td.name", "newcomer")
}

func TestPage(t *testing.T) {
	area.In(t, area.Long)
	f := newFleet(3)
	tab, address := f.show(t)
	subtest := func(name, fragment string, test func(*testing.T, *browser.Tab)) {
		t.Run(name, func(t *testing.T) {
			b := tab.For(t)
			f.updates <- api.SurveyUpdate{Self: f.first.Self, Gone: []string{peerName(3), peerName(4)}, Hosts: f.first.Hosts, Catalogue: f.first.Catalogue}
			b.Open(address + "#/")
			b.Shows("#hosts td.name", "node-0", "node-1", "node-2")
			b.Open(address + fragment)
			test(t, b)
		})
	}

	subtest("keyboard", "#/hosts", func(_ *testing.T, b *browser.Tab) {
		b.Shows("h2", "Hosts 3")
		b.Press("/")
		b.Type("NODE-1")
		b.Shows("td.name", "node-1")
		b.Press("Enter", "Enter")
		b.Shows("h1", "node-1")
		b.Eval("history.back()")
		b.Wait("[$('#search').value, texts('h2')]", "NODE-1,Hosts 1 of 3")
		b.Press("Escape", "/")
		for range 11 + 7 { // the tabs, then the headings up to Received
			b.Press("Tab")
		}
		b.Wait("document.activeElement.textContent", "Received")
		b.Press("Enter")
		b.Wait("[document.activeElement.textContent, texts('[aria-sort=descending]'), location.hash]", "Received,Received,#/hosts?hosts=-received")
	})

	subtest("focus and selection survive a new order", "#/hosts?hosts=-sent", func(_ *testing.T, b *browser.Tab) {
		b.Shows("td.name", "node-2", "node-1", "node-0")
		b.Eval("[$$('td.name a')[2].focus(), getSelection().selectAllChildren($$('td.version')[2])]")
		h := inventHost(0, 3)
		for _, step := range []struct {
			sent  uint64
			order string
		}{{1e9, "node-0,node-2,node-1"}, {15e5, "node-2,node-0,node-1"}, {0, "node-2,node-1,node-0"}} {
			h.Rate.Sent = step.sent
			f.send(h)
			b.Shows("td.name", step.order)
			b.Wait("[document.activeElement.textContent, getSelection()]", "node-0,1.0")
		}
	})

	subtest("health", "#/containers", func(_ *testing.T, b *browser.Tab) {
		b.Wait("[$$('td.name').length, $$('td.health').length]", "30,0")
		h := inventHost(0, 3)
		h.Containers[0].Health, h.Containers[1].Healthy = "unhealthy", true
		f.send(h)
		b.Shows("td.health .badge", "healthy", "unhealthy")
	})

	subtest("a server on IPv4 only is up", "#/services?q=8099", func(_ *testing.T, b *browser.Tab) {
		h := inventHost(0, 3)
		h.Services = []api.ServiceTarget{{At: "8099", State: "up"}, {At: "8099", State: "down", Spare: true}}
		f.send(h)
		b.Shows("td.state", "up")
	})

	subtest("a name's network", "#/names?q=app-0-1", func(_ *testing.T, b *browser.Tab) {
		b.Shows("td.network a", "shop")
	})

	subtest("unusual counters are hidden or explained", "#/policy", func(_ *testing.T, b *browser.Tab) {
		b.Shows("#rules td.name", dbRule, "default deny")
		h := inventHost(0, 3)
		h.Policy.Other = append(h.Policy.Other, api.PolicyCount{Text: "tagged", Packets: 1}, api.PolicyCount{Text: "untracked"})
		f.send(h)
		b.Shows("#rules tr:last-child td:is(.name, .note)", "tagged", "frames with a VLAN tag, which no policy allows")

		const label = "deny * -> shop/db (weave.allow-from)"
		h = inventHost(1, 3)
		h.Policy.Rules = append(h.Policy.Rules, api.PolicyRule{Text: label})
		f.send(h)
		b.Shows("#rules td.name", label, dbRule, "default deny", "tagged")
	})

	subtest("a blocked link is one problem", "#/", func(_ *testing.T, b *browser.Tab) {
		hosts := []api.Host{inventHost(1, 3), inventHost(2, 3)}
		for _, h := range hosts {
			l := &h.Links[1]
			l.Path, l.Problem, l.Remedy, l.Loss = "relayed", "relayed by node-0", "open the port", 1.81e-10
			l.Attempts = []api.Attempt{{Address: l.NickName + ":6783", Error: "i/o timeout"}}
		}
		f.send(hosts...)
		b.Shows("#problems td", "node-1 – node-2", "degraded", "link", "relayed by node-0; open the port")
		b.Shows("#links td.loss", "0 %", "0 %", "0 %")
		b.Click("#problems a", "node-1 – node-2")
		b.Shows("#attempts td", "node-1", "node-2:6783", "i/o timeout", "node-2", "node-1:6783", "i/o timeout")
		b.Open(address + "#/link/" + peerName(2) + "/node-1:6783")
		b.Shows("h1", "node-2 – node-1")
	})

	subtest("a dead host is one problem", "#/", func(_ *testing.T, b *browser.Tab) {
		h, was := inventHost(0, 3), inventHost(2, 3)
		h.Links[1].State, h.Links[1].Problem = api.StateFailed, "no answer"
		f.send(h, api.Host{Name: was.Name, NickName: was.NickName, Down: true, Silent: "gone", Since: time.Now(), LastContainers: was.Containers[:2]})
		b.Shows("#problems td:is(.name, .state)", "node-2", "down")
		b.Wait(`/^since .*\d.*: gone$/.test(texts('#problems td.note'))`, "true")
		b.Shows(".tile:nth-child(3) .badge", "2 with a host down")
		b.Click("nav a", "Containers")
		b.Shows("tr.lost :is(.name, .health)", "app-2-1", "host down", "app-2-0", "host down")
		for _, fragment := range []string{"#/map/network/shop", "#/map/host/" + was.Name} {
			b.Open(address + fragment)
			b.Wait("[/app-2-1.*since/.test(texts('.node.lost')), $$('#map .line.down').length]", "true,2")
		}
	})

	subtest("containers and services count once", "#/", func(_ *testing.T, b *browser.Tab) {
		h, other := inventHost(0, 3), inventHost(1, 3)
		h.Containers[1].ID = h.Containers[0].ID
		down := api.ServiceTarget{Kind: "export", Proto: "tcp", At: "80", Target: "web:80", State: "down", Reason: "the policy denies it"}
		h.Services, other.Services = []api.ServiceTarget{down, down}, []api.ServiceTarget{down}
		f.send(h, other)
		b.Shows(".tile:nth-child(2) strong, #containers .count", "29", "29")
		b.Shows("#problems td:is(.name, .note)", "80/tcp on node-0, node-1", "web:80: the policy denies it")
	})

	subtest("nodes stay still", "#/map", func(t *testing.T, b *browser.Tab) {
		b.Wait("$$('#map .line').length", "3")
		before := strings.Fields(b.Eval(seats))
		f.updates <- api.SurveyUpdate{Self: f.first.Self, Gone: []string{peerName(1)}}
		b.Shows(".node .label", "node-0", "node-2")
		early := inventHost(3, 5)
		early.NickName = "a-first"
		f.send(early, inventHost(4, 5))
		b.Wait("$$('.node').length", "4")
		if after := b.Eval(seats) + " "; !strings.Contains(after, before[0]+" ") || !strings.Contains(after, before[2]+" ") {
			t.Errorf("the nodes were at %s, and are at %s", before, after)
		}
		b.Eval("$('select').focus()")
		b.Press("ArrowDown")
		b.Shows("h1", "Neighbours of a-first")
	})

	subtest("odd names stay text in every view", "#/", func(t *testing.T, b *browser.Tab) {
		odd := "<img src=x onerror=alert(1)>/?#%\u202e" + strings.Repeat("w", 100)
		addr := netip.MustParseAddr("10.1.1.1")
		f.updates <- api.SurveyUpdate{
			Self: f.first.Self,
			Hosts: []api.Host{{
				Name: peerName(0), NickName: odd, Version: "1.0", Problems: []string{odd},
				Containers: []api.Interface{{ID: odd, Name: odd, Network: odd, Addresses: []netip.Prefix{netip.PrefixFrom(addr, 8)}}},
				Links:      []api.Link{{Address: odd, State: api.StateFailed, Problem: odd}},
				Names:      []api.HostedName{{Name: odd, Address: addr, Owner: odd}},
				Services:   []api.ServiceTarget{{Kind: "export", Proto: "tcp", At: odd, Target: odd, Address: "10.1.1.1:80", State: "down"}},
				Policy:     &api.PolicyStatus{Version: 2, Default: "deny", Author: odd, Rules: []api.PolicyRule{{Line: 1, Text: odd}}},
			}, {Name: peerName(1), Silent: odd}, {Name: peerName(2)}},
			Catalogue: &api.Catalogue{
				Networks: []api.SurveyNetwork{{Name: odd, Problem: odd}}, Clients: []api.ClientStatus{{Name: odd, State: api.ClientUnusable, Fault: odd}},
			},
		}
		b.Shows("#containers td.name", strings.Replace(odd, "\u202e", `\u202e`, 1))
		defer b.Resize(1280, 800)
		for _, width := range []int{1280, 820, 360} {
			b.Resize(width, 800)
			// Follow every link, and return the kinds of views and the faults.
			got := b.Eval(`(async () => {
				const seen = new Set(['#/']), faults = [];
				for (const hash of seen) {
					if (location.hash !== hash) await new Promise(done => { addEventListener('hashchange', done, {once: true}); location.hash = hash; });
					if ($('main img') || document.title.startsWith('Not found') || /undefined|NaN|\[object/.test(texts('main'))) faults.push(hash);
					if (document.documentElement.scrollWidth > innerWidth) faults.push('too wide: ' + hash);
					$$('a[href]').forEach(a => seen.add(a.getAttribute('href')));
				}
				return [...new Set([...seen].map(hash => hash.split('/')[1])), ...faults].sort().join(' ').trim();
			})()`)
			if want := "apps client clients container containers host hosts link links map name names network networks policy problems rule service services"; got != want {
				t.Errorf("at %d pixels:\n%s\nwant\n%s", width, got, want)
			}
		}
	})

	subtest("wrong addresses", "#/", func(_ *testing.T, b *browser.Tab) {
		for _, fragment := range []string{"#/nosuch", "#/constructor", "#/host/%ff", "#/container", "#/map/host/nosuch", "#/link/a/b"} {
			b.Open(address + "#/hosts?hosts=nosuch&hosts.page=-7")
			b.Shows("td.name", "node-0", "node-1", "node-2")
			b.Open(address + fragment)
			b.Wait("document.title", "Not found · node-0 · weave")
		}
	})

	subtest("dark and light", "#/", func(_ *testing.T, b *browser.Tab) {
		for scheme, bright := range map[string]bool{"dark": false, "light": true} {
			b.Prefer(scheme)
			b.Wait(`getComputedStyle(document.documentElement).backgroundColor.match(/\d+/)[0] > 128`, fmt.Sprint(bright))
		}
	})

	subtest("a hidden tab does not watch", "#/", func(t *testing.T, b *browser.Tab) {
		b.Eval(fmt.Sprintf(hide, true))
		b.Shows("#status .badge", "paused")
		f.awaitWatchers(t, 0)
		b.Eval(fmt.Sprintf(hide, false))
		b.Shows("#status .badge", "live")
	})

	subtest("the browser enforces the content security policy", "#/", func(_ *testing.T, b *browser.Tab) {
		b.Expect("TrustedHTML")
		b.Wait("(() => { try { $('main').innerHTML = '<b>'; } catch (e) { return e.name; } })()", "TypeError")
	})
}
