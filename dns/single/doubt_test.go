package single

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// restart boots a host on the given sides. The listed hosts may have news.
func (w *world) restart(i int, had []int, sides ...int) {
	for j, side := range sides {
		w.hosts[j].side = side
	}
	var names []peer.Name
	for _, j := range had {
		names = append(names, nameOf(j))
	}
	w.boot(i, names...)
	w.settle()
}

// A host that starts without the replica's host does not give the primary, until it has news or the user decides.
func TestDoubt(t *testing.T) {
	replica := Claim{ID: "r", Name: "shop-replica-1", Service: "shop/replica", Networks: []string{"back"}, Volume: true}
	blog := Claim{ID: "b", Name: "blog-db-1", Service: "blog/db", Networks: []string{"back"}, Volume: true}
	for name, c := range map[string]struct {
		had  []int
		then func(w *world)
		want string // the host that shop's db waits for
	}{
		"alone":                         {had: []int{1, 2}, want: "host1"},
		"with a host that was down too": {had: []int{1, 2}, then: func(w *world) { w.split(0, 1, 0) }, want: "host1"},
		"a restart without the replica": {had: []int{2}},
		"the replica's host answers":    {had: []int{1, 2}, then: func(w *world) { w.split(0, 0, 2) }},
		"that host is removed":          {had: []int{1, 2}, then: func(w *world) { w.step(0, Gone{[]peer.Name{nameOf(1)}}) }},
		"the user decides":              {had: []int{1, 2}, then: func(w *world) { w.step(0, Take{db("d"), "shop-db-1"}) }},
		"a move in another project":     {had: []int{1, 2}, then: func(w *world) { w.step(0, Take{blog, "blog-db-1"}) }, want: "host1"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.starts(0, db("d"), true)
			w.step(0, Runs{ID: "d", Running: true})
			w.starts(0, blog, true)
			w.starts(1, replica, true)
			w.settle()
			w.restart(0, c.had, 0, 1, 2)
			if c.then != nil {
				c.then(w)
				w.settle()
			}
			v := w.hosts[0].shown.Indexed()
			for project, want := range map[string]string{"shop": c.want, "blog": ""} {
				if got := v.Choose("db", Asker{Project: project, Networks: []string{"back"}}, nil).Unheard; got != want {
					t.Errorf("db of %s waits for %q, want %q", project, got, want)
				}
			}
			waits := c.want != ""
			if text := strings.Join(v.Doubts(), "\n"); strings.Contains(text, "on host0 ends the wait and changes nothing else: weave dns-add shop-db-1 -h shop-db-1 --move") != waits {
				t.Errorf("the problems are %q", text)
			}
			if slices.Contains(v.Awaited(), nameOf(1)) != waits {
				t.Errorf("the next run awaits %v", v.Awaited())
			}
		})
	}
}

// A host is awaited for any container of the project, unless it is ephemeral and so can take no name. The same hosts keep a
// name from being given without a daemon.
func TestDoubtWithoutClaim(t *testing.T) {
	for name, c := range map[string]struct {
		projects  []string
		ephemeral bool
		want      string
	}{
		"the same project":  {projects: []string{"blog", "shop"}, want: "host1"},
		"another project":   {projects: []string{"blog"}},
		"an ephemeral host": {projects: []string{"shop"}, ephemeral: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.hosts[1].ephemeral = c.ephemeral
			w.boot(1)
			w.step(0, Present{[]string{"shop"}})
			w.step(1, Present{c.projects})
			w.starts(0, db("d"), true)
			w.restart(1, nil)
			if got := w.hosts[0].shown.Indexed().MayLose("d", "db"); got != (c.want != "") {
				t.Errorf("db may lose its name while the daemon is down: %v", got)
			}
			w.restart(0, []int{1, 2}, 0, 1, 2)
			if got := w.hosts[0].shown.Indexed().Choose("db", Asker{Project: "shop", Networks: []string{"back"}}, nil).Unheard; got != c.want {
				t.Errorf("db waits for %q, want %q", got, c.want)
			}
		})
	}
}

// A move ends the wait only for its own name, and only if it was made after the start, whatever the clocks say.
func TestMovesDuringDoubt(t *testing.T) {
	service := func(name string) Claim {
		return Claim{ID: name, Name: "shop-" + name + "-1", Service: "shop/" + name, Networks: []string{"back"}, Volume: true}
	}
	for name, c := range map[string]struct {
		before, after Input // on the third host, while the first is down and after its start
		want          string
	}{
		"an older move of another name": {Take{service("spare"), "cache"}, Tick{}, "host1"},
		"an older move of the name":     {Take{service("spare"), "db"}, Tick{}, "host1"},
		"an older decision":             {Take{service("spare"), "shop-spare-1"}, Tick{}, "host1"},
		"a new move of another name":    {Tick{}, Take{service("spare"), "cache"}, "host1"},
		"a new move of the name":        {Tick{}, Take{service("spare"), "db"}, ""},
		"a new decision":                {Tick{}, Take{service("spare"), "shop-spare-1"}, ""},
	} {
		for _, skew := range []time.Duration{-24 * time.Hour, 0, 24 * time.Hour} {
			t.Run(fmt.Sprint(name, " ", skew), func(t *testing.T) {
				w := newWorld(t)
				w.starts(0, db("d"), true)
				w.starts(0, service("cache"), true)
				w.starts(1, service("replica"), true)
				w.starts(2, service("spare"), true)
				w.hosts[0].skew = skew
				w.split(0, 1, 2)
				w.step(2, c.before)
				w.settle()
				w.restart(0, []int{1, 2}, 0, 1, 0)
				w.step(2, c.after)
				w.settle()
				if got := w.hosts[0].shown.Indexed().Choose("db", Asker{Project: "shop", Networks: []string{"back"}}, nil).Unheard; got != c.want {
					t.Errorf("db waits for %q, want %q", got, c.want)
				}
			})
		}
	}
}

// The new holder does not wait for the host that it has taken the name from, until that has been back.
func TestSurvivorHasNoDoubt(t *testing.T) {
	replica := Claim{ID: "r", Name: "shop-replica-1", Service: "shop/replica", Networks: []string{"back"}, Volume: true}
	w := newWorld(t)
	w.starts(0, db("d"), true)
	w.starts(1, replica, true)
	w.settle()
	w.split(0, 1, 2)
	w.step(1, Take{replica, "db"})
	for _, want := range []string{"", "host0"} {
		w.restart(1, []int{0, 2}, 0, 1, 2)
		if got := w.hosts[1].shown.Indexed().Choose("db", Asker{Project: "shop", Networks: replica.Networks}, nil).Unheard; got != want {
			t.Errorf("db waits for %q, want %q", got, want)
		}
		w.split(0, 0, 0)
		w.settle()
	}
}

// The earlier holder's host is still awaited for the other names of the project, which a second failover may have moved there.
func TestSurvivorDoubtsOtherNames(t *testing.T) {
	replica := Claim{ID: "r", Name: "shop-replica-1", Service: "shop/replica", Networks: []string{"back"}, Volume: true}
	cache := Claim{ID: "c", Name: "shop-cache-1", Service: "shop/cache", Networks: []string{"back"}, Volume: true}
	w := newWorld(t)
	w.starts(0, db("d"), true)
	w.starts(1, replica, true)
	w.starts(1, cache, true)
	w.step(1, Runs{ID: "c", Running: true})
	w.settle()
	w.split(0, 1, 2)
	w.step(1, Take{replica, "db"})
	w.restart(1, []int{0, 2}, 0, 1, 2)
	v := w.hosts[1].shown.Indexed()
	for name, want := range map[string]string{"db": "", "cache": "host0"} {
		if got := v.Choose(name, Asker{Project: "shop", Networks: cache.Networks}, nil).Unheard; got != want {
			t.Errorf("%s waits for %q, want %q", name, got, want)
		}
	}
	if text := strings.Join(v.Doubts(), "\n"); !strings.Contains(text, "of shop, except db, lead nowhere until this host has heard from host0") {
		t.Errorf("the problems are %q", text)
	}
}
