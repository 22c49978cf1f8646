package ui_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/browser"
)

const dbRule = "allow web -> db tcp 5432" // of inventHost

func flow(id int, from, to string, port uint16, verdict api.FlowVerdict, rule string) api.SeenFlow {
	return api.SeenFlow{
		ID: uint64(id), Network: "shop", From: api.FlowEnd{Kind: api.EndContainer, Service: from}, To: api.FlowEnd{Kind: api.EndContainer, Service: to},
		Proto: "tcp", Port: port, Count: 2, Bytes: 1000, LastSeen: time.Now(), Verdict: verdict, Rule: rule,
	}
}

func TestApplications(t *testing.T) {
	area.In(t, area.Long)
	f := newFleet(2)
	for i := range f.first.Hosts {
		h := &f.first.Hosts[i]
		h.Containers = h.Containers[:4]
		for j, service := range []string{"shop/web", "shop/db", "shop/front"} {
			h.Containers[j+1].Network, h.Containers[j+1].Service = "shop", service
		}
	}
	f.flows.first.Flows = []api.SeenFlow{
		flow(1, "shop/web", "shop/db", 5432, api.FlowAllowed, dbRule), flow(2, "shop/web", "shop/db", 5432, api.FlowAllowed, dbRule),
	}
	denial := flow(3, "shop/front", "shop/db", 5432, api.FlowDenied, "default deny")
	send := func(flows ...api.SeenFlow) { f.flows.updates <- api.FlowsUpdate{Flows: flows} }
	tab, address := f.show(t)
	subtest := func(name string, test func(*testing.T, *browser.Tab)) {
		t.Run(name, func(t *testing.T) {
			b := tab.For(t)
			f.send(f.first.Hosts...)
			b.Open(address + "#/containers")
			b.Shows("h2", "Containers 8")
			f.flows.awaitWatchers(t, 0)
			b.Click("nav a", "Applications")
			b.Shows("h1, .caption text", "Project shop", "tcp/5432", "allowed")
			test(t, b)
		})
	}

	subtest("replicas are one node, and arrows lead to rules", func(_ *testing.T, b *browser.Tab) {
		b.Shows(".node text", "db", "2 containers · shop", "front", "2 containers · shop", "web", "2 containers · shop")
		b.Shows("#connections td:not(.seen)", "shop/web", "shop/db", "tcp/5432", "allowed", "shop", dbRule, "4", "2 kB")
		send(denial)
		b.Shows("#map .arrow.bad", "shop/front → shop/db: tcp/5432, denied")
		b.Wait("getComputedStyle($('#map .bad path')).stroke === getComputedStyle($('.badge.bad')).color", "true")
		b.Click(".caption text", "denied")
		b.Shows("nav [aria-current], .decision, .chosen .name", "Policy", "Decided by the default, because no rule matches: default deny", "default deny")
		b.Open(address + "#/policy/replaced")
		b.Shows(".decision, .chosen", "Decided by a rule that is not in the present policy: replaced")
	})

	subtest("keyboard", func(_ *testing.T, b *browser.Tab) {
		send(denial)
		b.Shows("td.state", "denied", "allowed")
		b.Press("/")
		b.Type("web")
		b.Shows(".node.faint title, td.state", "shop/front", "allowed")
		b.Press("Escape")
		b.Eval("$$('.node a').find(a => a.textContent.includes('web')).focus()")
		b.Press("Enter")
		b.Shows("h1, td.state, #containers td.name", "Connections of shop/web", "allowed", "app-0-1", "app-1-1")
		b.Press("Tab", "Enter")
		b.Shows(".decision", "Decided by line 3: "+dbRule)
	})

	subtest("nodes and the project stay", func(t *testing.T, b *browser.Tab) {
		before := b.Eval(seats)
		h := inventHost(1, 2)
		for i := range h.Containers {
			h.Containers[i].Service = "wiki/web"
		}
		f.send(h)
		f.flows.updates <- api.FlowsUpdate{Gone: []uint64{1, 2}, Flows: []api.SeenFlow{flow(4, "a", "shop/web", 80, api.FlowDenied, "")}, Notes: []string{"node-1 samples"}}
		b.Shows(".node:first-child .rest, .notices p, td.port", "1 container · shop", "node-1 samples", "tcp/80")
		if after := b.Eval(seats); !strings.HasPrefix(after, before+" ") {
			t.Errorf("the nodes were at %s, and are at %s", before, after)
		}
	})

	subtest("the stream is open only while the view is visible", func(t *testing.T, b *browser.Tab) {
		b.Eval(fmt.Sprintf(hide, true))
		f.flows.awaitWatchers(t, 0)
		f.awaitWatchers(t, 0)
		b.Eval(fmt.Sprintf(hide, false))
		f.flows.awaitWatchers(t, 1)
		b.Click("nav a", "Map")
		b.Shows("h1", "Network shop")
		f.flows.awaitWatchers(t, 0)
	})

	subtest("a project has all its networks", func(_ *testing.T, b *browser.Tab) {
		other := denial
		other.Network = api.DefaultNetwork
		send(other, flow(4, "wiki/web", "wiki/db", 80, api.FlowAllowed, ""))
		b.Shows("td:is(.state, .network)", "denied", "weave", "allowed", "shop")
		b.Click("td.to a", "shop/db")
		b.Shows("h1, #connections td.network", "Connections of shop/db", "weave", "shop")
		b.Open(address + "#/apps/shop")
		b.Shows("nav [aria-current], h1", "Applications", "Applications in shop")
		b.Click(".notices a", "Show all networks.")
		b.Shows("td:is(.state, .network)", "denied", "weave", "allowed", "shop", "allowed", "shop")
	})

	subtest("a service outside the view has its containers", func(_ *testing.T, b *browser.Tab) {
		h := f.first.Hosts[1]
		h.Containers = slices.Clone(h.Containers)
		h.Containers[0].Network = api.DefaultNetwork
		h.Containers[0].Service = "edge/proxy"
		f.send(h)
		send(flow(4, "edge/proxy", "shop/web", 80, api.FlowAllowed, ""), flow(5, "edge/job", "shop/web", 80, api.FlowAllowed, ""))
		const line = "$$('.node').find(e => e.querySelector('title').textContent === %q)?.querySelector('.rest').textContent"
		for _, scope := range []string{"shop", "shop*"} {
			b.Open(address + "#/apps/" + scope)
			b.Wait(fmt.Sprintf(line, "edge/proxy"), "1 container · edge")
			b.Wait(fmt.Sprintf(line+".startsWith('no container')", "edge/job"), "true")
		}
		b.Click("td.name a", "edge/proxy")
		b.Shows("h1, #containers td.name", "Connections of edge/proxy", "app-1-0")
	})

	subtest("an outdated denial has no arrow and no notice", func(_ *testing.T, b *browser.Tab) {
		outside := flow(4, "wiki/web", "wiki/db", 80, api.FlowDenied, "default deny")
		audited := flow(5, "shop/web", "shop/db", 22, api.FlowAudited, "default deny")
		all := []api.SeenFlow{denial, outside, audited}
		send(all...)
		const alarms = "[$$('#map .arrow:is(.bad, .warn)').length, $$('.notice.bad').length]"
		b.Wait(alarms, "2,1")
		outdated := slices.Clone(all)
		for i := range outdated {
			outdated[i].Outdated = true
		}
		send(outdated...)
		b.Shows("td.state", "was denied", "would have been denied", "allowed")
		b.Wait(alarms, "0,0")
		b.Shows("#map .arrow", "shop/web → shop/db: tcp/5432, allowed")
	})

	subtest("a later verdict replaces an arrow", func(_ *testing.T, b *browser.Tab) {
		send(denial)
		b.Shows("#map .arrow.bad", "shop/front → shop/db: tcp/5432, denied")
		allowed := flow(4, "shop/front", "shop/db", 5432, api.FlowAllowed, "")
		replica := allowed
		replica.ID = 5
		replica.From.Name = "another"
		send(replica)
		b.Shows("td.state", "denied", "allowed", "allowed")
		send(allowed)
		b.Shows("#map .arrow.bad, td.state", "was denied", "allowed", "allowed")
		again := denial
		again.LastSeen = allowed.LastSeen.Add(time.Second)
		f.flows.updates <- api.FlowsUpdate{Flows: []api.SeenFlow{again}, Gone: []uint64{replica.ID}}
		b.Shows("td.state", "denied", "was allowed", "allowed")
		b.Shows("#map .arrow.ok", "shop/web → shop/db: tcp/5432, allowed")
	})

	subtest("audit", func(_ *testing.T, b *browser.Tab) {
		h := f.first.Hosts[0]
		h.Policy = &api.PolicyStatus{Version: 2, Default: "deny", Audit: true}
		f.send(h)
		send(flow(4, "shop/web", "shop/db", 22, api.FlowAudited, "default deny"))
		b.Click(".caption.warn text", "would be denied")
		b.Wait("[texts('nav [aria-current]'), texts('.notice.warn').includes('only audited')]", "Policy,true")
	})

	subtest("hostile names", func(_ *testing.T, b *browser.Tab) {
		b.Open(address + "#/apps/shop")
		odd := `"><img src=x onerror=alert(1)>/?#%` + "\u202e" + strings.Repeat("W", 100)
		shown := strings.Replace(odd, "\u202e", `\u202e`, 1)
		f.flows.updates <- api.FlowsUpdate{Notes: []string{odd}, Flows: []api.SeenFlow{
			flow(4, odd, "__proto__", 80, api.FlowDenied, odd), flow(5, odd, odd, 80, "constructor", ""), flow(6, "", "..", 0, api.FlowAllowed, ""),
		}}
		b.Click("td.name a", shown)
		b.Shows("h1, .notices p", "Connections of "+shown, shown)
		for _, width := range []int{360, 820, 1280} {
			b.Resize(width, 800)
			b.Wait(`[$$('main img').length, /undefined|NaN|Infinity/.test($('main').innerHTML), document.documentElement.scrollWidth > innerWidth]`, "0,false,false")
		}
		b.Click(".caption text", "denied")
		b.Shows(".decision strong", shown)
	})

	subtest("many services, and a scan", func(_ *testing.T, b *browser.Tab) {
		b.Open(address + "#/apps/shop")
		var all []api.SeenFlow
		for i := range 2000 {
			scan := flow(5000+i, "app-199", fmt.Sprint("10.9.0.", i%200), uint16(1+i/200), api.FlowDenied, "default deny")
			scan.To.Kind = api.EndAddress
			all = append(all, scan, flow(10+i, fmt.Sprint("app-", i/10), fmt.Sprint("app-", (i/10+1+3*(i%10))%200), 80, api.FlowAllowed, dbRule))
		}
		send(all...)
		b.Shows(".caption title", "app-199 → 200 addresses: tcp/1 and 9 more, denied")
		b.Wait("[$$('.node').length, texts('figcaption').includes('leaves out 186 services')]", "18,true")
		b.Wait(`$$('#map rect').map(e => e.getBoundingClientRect()).some((a, i, all) =>
			all.slice(0, i).some(b => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom))`, "false")
		b.Press("/")
		b.Type("p-150")
		b.Shows(".node.centre title", "app-150")
	})
}
