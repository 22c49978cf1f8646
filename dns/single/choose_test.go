package single

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// parseClaim returns the claim of "SERVICE KIND ALIAS…" in the network back. Its ID is its service.
func parseClaim(text string) Claim {
	words := strings.Fields(text)
	return Claim{
		ID: words[0], Name: strings.ReplaceAll(words[0], "/", "-"), Service: words[0], Networks: []string{"back"},
		Single: words[1] == "label", Volume: words[1] == "volume", Yields: words[1] == "volume", Aliases: words[2:],
	}
}

// answers returns those of the services that answer for a name. Each is its own ID.
func answers(v *View, name, project string, services ...string) string {
	candidate := func(s string) Candidate { return Candidate{s, strings.TrimPrefix(s, "unknown")} }
	var all []Candidate
	for _, s := range services {
		all = append(all, candidate(s))
	}
	choice := v.Indexed().Choose(name, Asker{Project: project, Networks: []string{"back"}}, all)
	return strings.Join(slices.DeleteFunc(services, func(s string) bool { return !choice.Admits(candidate(s)) }), " ")
}

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		claims  []string // the oldest first
		running string   // with the name db
		answers map[string]string
	}{
		{nil, "shop/db blog/db", map[string]string{"shop": "shop/db", "blog": "blog/db", "wiki": "shop/db blog/db", "": "shop/db blog/db"}},
		{nil, "shop/db canary", map[string]string{"shop": "shop/db canary"}},
		{nil, "shop/db unknown", map[string]string{"shop": "shop/db", "": "shop/db unknown"}},
		{nil, "blog/db", map[string]string{"shop": "blog/db"}},
		{nil, "blue/web green/web", map[string]string{"blue": "blue/web green/web", "": "blue/web green/web"}},
		{[]string{"shop/db label"}, "shop/db blog/db db shop/replica", map[string]string{"shop": "shop/db", "blog": "blog/db db", "": "shop/db"}},
		{[]string{"shop/db label"}, "blog/db db shop/replica", map[string]string{"shop": "", "": ""}},
		{[]string{"shop/db volume"}, "shop/db shop/replica other", map[string]string{"shop": "shop/db", "": "shop/db"}},
		{[]string{"shop/db volume"}, "shop/db db", map[string]string{"shop": "shop/db", "": ""}},
		{[]string{"shop/db label", "blog/db volume"}, "shop/db blog/db", map[string]string{"shop": "shop/db", "blog": "blog/db", "wiki": "", "": ""}},
		{[]string{"shop/db label", "blog/db label"}, "blog/db", map[string]string{"shop": "", "blog": "blog/db", "": ""}},
		{[]string{"shop/db label", "db label"}, "shop/db db", map[string]string{"shop": "shop/db", "": ""}},
		{[]string{"shop/replica label db", "shop/db volume"}, "shop/replica shop/db", map[string]string{"shop": "shop/db", "": "shop/db"}},
		{[]string{"shop/two label db", "shop/one label db"}, "shop/one shop/two", map[string]string{"shop": "shop/two", "": "shop/two"}},
		{[]string{"shop/one volume db", "shop/two volume db"}, "shop/one shop/two", map[string]string{"shop": "shop/one shop/two", "": "shop/one shop/two"}},
		{[]string{"shop/pg volume db", "blog/pg volume db"}, "shop/pg blog/pg", map[string]string{"shop": "shop/pg", "": "shop/pg blog/pg"}},
	} {
		v := &View{Own: map[string]Claim{}}
		for i, text := range c.claims {
			one := parseClaim(text)
			one.Since = int64(i)
			v.Own[one.ID] = one
		}
		for project, want := range c.answers {
			if got := answers(v, "db", project, strings.Fields(c.running)...); got != want {
				t.Errorf("claims %q, running %q: %s gets %q, want %q", c.claims, c.running, cmp.Or(project, "no project"), got, want)
			}
		}
	}
}

// Compose creates all containers before it starts the first, which must not get another project's service meanwhile.
func TestCreatedService(t *testing.T) {
	v := &View{Own: map[string]Claim{"blog/db": parseClaim("blog/db label")}}
	blog := Candidate{"blog/db", "blog/db"}
	plain := Candidate{"db", "db"}
	own := Candidate{"shop/db", "shop/db"}
	by := Asker{Project: "shop", Networks: []string{"back"}, Created: true}
	if c := v.Indexed().Choose("db", by, []Candidate{blog, plain}); c.Admits(blog) || !c.Admits(plain) || !c.Awaited {
		t.Errorf("before its start: %+v", c)
	}
	if c := v.Indexed().Choose("db", by, []Candidate{blog, own}); c.Admits(blog) || !c.Admits(own) || c.Awaited {
		t.Errorf("after its start: %+v", c)
	}
}

// A service with a volume stays on its first host, unless it ran on several already.
func TestVolumeMakesSingle(t *testing.T) {
	w := newWorld(t)
	w.starts(0, parseClaim("shop/db volume"), true)
	w.starts(1, parseClaim("shop/db volume"), false)
	w.reports(1, "--no-deps; or label the service weave.single=false")
	w.starts(2, parseClaim("shop/db unlabelled"), true)

	kept := parseClaim("shop/web volume")
	kept.Yields = false
	w.starts(0, kept, true)
	w.starts(1, kept, true)
	heir := parseClaim("shop/web volume")
	heir.ID = "heir"
	w.starts(1, w.hosts[1].shown.Inherit(heir), true)
	w.starts(2, w.hosts[2].shown.Inherit(heir), false)
}

// While a project runs, no other answers for its removed service. That service can start on any host.
func TestRemovedService(t *testing.T) {
	w := newWorld(t)
	gets := func(project, want string) {
		t.Helper()
		w.settle()
		if got := answers(w.hosts[2].shown, "db", project, "shop/db"); got != want {
			t.Fatalf("project %q gets %q, want %q", project, got, want)
		}
	}
	w.starts(0, parseClaim("shop/db volume"), true)
	for host := range 2 {
		w.starts(host, parseClaim("blog/db label"), true)
		w.step(host, Release{"blog/db"})
		w.step(host, Running{map[string]bool{"blog": true}})
		w.boot(host)
		gets("blog", "")
		gets("", "shop/db")
	}
	w.step(0, Running{})
	w.step(1, Running{})
	gets("blog", "shop/db")
}

// A name that nobody else had is free again after a mistaken move.
func TestWaive(t *testing.T) {
	w := newWorld(t)
	w.step(0, Take{parseClaim("shop/replica volume"), "bd"})
	w.step(0, Waive{"shop/replica", "bd"})
	if got := answers(w.hosts[0].shown, "bd", "shop", "other"); got != "other" {
		t.Errorf("bd leads to %q", got)
	}
}

func TestMove(t *testing.T) {
	w := newWorld(t)
	all := func(want string, hosts ...int) {
		t.Helper()
		w.settle()
		for _, i := range hosts {
			for _, project := range []string{"shop", ""} {
				if got := answers(w.hosts[i].shown, "db", project, "shop/db", "standby", "heir"); got != want {
					t.Fatalf("on host%d, project %q gets %q, want %q", i, project, got, want)
				}
			}
		}
	}
	primary := parseClaim("shop/db volume")
	standby := parseClaim("standby unlabelled")
	w.hosts[0].skew = 100 * time.Hour
	w.starts(0, primary, true)
	w.split(1, 0, 0)
	w.step(1, Take{standby, "db"})
	all("standby", 1, 2)

	w.step(1, Release{standby.ID}) // while the earlier holder knows nothing
	w.step(1, Running{})
	w.boot(1)
	all("", 1, 2)
	standby.ID = "heir"
	w.starts(1, w.hosts[1].shown.Inherit(standby), true)
	if former := w.hosts[1].shown.Former(); former != nil {
		t.Fatalf("the heir has not replaced the removed container: %+v", former)
	}
	w.boot(0)
	w.starts(0, primary, true)
	w.split(0, 0, 0)
	all("heir", 0, 1, 2)

	w.step(0, Take{primary, "db"})
	all("shop/db", 0, 1, 2)
	w.step(1, Take{standby, "db"}) // with a clock that is behind
	all("heir", 0, 1, 2)
	w.step(1, Waive{standby.ID, "db"})
	all("", 0, 1, 2)
	w.step(1, Take{standby, "db"})
	all("heir", 0, 1, 2)

	w.split(0, 1, 0)
	for _, i := range []int{0, 2} {
		w.step(i, Gone{[]peer.Name{nameOf(1)}})
	}
	w.boot(0)
	w.starts(0, primary, true)
	all("", 0, 2)
	w.step(0, Take{primary, "db"})
	all("shop/db", 0, 2)
}

func TestVacancy(t *testing.T) {
	holder := func(running, reachable bool) []Hosted {
		return []Hosted{{Claim: Claim{Name: "shop-db-1", Running: running}, Nickname: "host1", Reachable: reachable}}
	}
	for want, c := range map[string]Choice{
		"which runs without that name":         {Holders: holder(true, true)},
		"on host1, which is stopped":           {Holders: holder(false, true)},
		"or away":                              {Holders: holder(true, false)},
		"host2, which this host has not heard": {Holders: holder(true, true), Unheard: "host2"},
	} {
		if got := c.Vacancy("db"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}
