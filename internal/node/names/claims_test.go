package names

import (
	"context"
	"slices"
	"testing"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

func labelled(pid int, name string) runtime.Container {
	c := nodetest.Container(pid, name)
	c.Labels = map[string]string{"weave.single": "true"}
	return c
}

// beside returns the claims of a host that knows of the service db on another host.
func beside(t *testing.T) *Claims {
	b := nodetest.NewBase(t)
	other := single.New(single.Config{Name: peer.Name{2, 9}, Nickname: "there", Incarnation: 1, Rand: cluster.NewRand()})
	db := single.Claim{ID: "theirs", Name: "db", Service: "db", Networks: []string{networks.Default}, Single: true}
	for host, value := range other.Step(time.Now().Add(-time.Hour), single.Want{Claim: db}).Save {
		b.Store.Keep(store.Save{Key: singlePrefix + host.String(), Value: value})
	}
	loop := openSingles(b.Store, nodetest.Mesh(), b.Records, nodetest.Quiet)
	nodetest.Run(t, loop.Run)
	served := serveNames(t, b)
	served.Announce(t.Context())
	return NewClaims(ClaimsConfig{Loop: loop, Names: served, Records: b.Records, Ports: b.Ports, Networks: b.Networks, Log: nodetest.Quiet})
}

// A copy is refused unless it is too late for that.
func TestCopy(t *testing.T) {
	cs := beside(t)
	for _, c := range []struct {
		runtime.Container
		late, copied bool
	}{
		{labelled(1, "web"), false, false},
		{labelled(2, "db"), false, true},
		{nodetest.Container(3, "db"), false, true},
		{labelled(4, "db"), true, true},
		{labelled(0, "db"), true, true},
	} {
		_, err := cs.Claim(t.Context(), c.Container, 0, c.late)
		if refused := c.copied && !c.late; (err != nil) != refused || cs.IsCopy(c.ID) != c.copied {
			t.Errorf("process %d: error %v, copy %v; want refused %v, copy %v", c.PID, err, cs.IsCopy(c.ID), refused, c.copied)
		}
	}
}

// A container that has only inherited a service's labels from its image keeps its volume to itself.
func TestVolumeOfCompose(t *testing.T) {
	cs := beside(t)
	for pid, number := range []string{"", "1"} {
		c := nodetest.Container(pid+1, "files"+number)
		c.NamedVolume = true
		c.Labels = map[string]string{
			"com.docker.compose.project": "shop", "com.docker.compose.service": "files", "com.docker.compose.container-number": number,
		}
		_, err := cs.Claim(t.Context(), c, 0, false)
		if _, claimed := cs.Loop.Claims().Own[c.ID]; err != nil || claimed != (number != "") {
			t.Errorf("number %q: claimed %v, error %v", number, claimed, err)
		}
	}
}

// A failed restart does not give the service away.
func TestReleaseOnlyNewClaims(t *testing.T) {
	cs := beside(t)
	web := labelled(1, "web")
	first, _ := cs.Claim(t.Context(), web, 0, false)
	second, _ := cs.Claim(t.Context(), web, 0, false)
	further, _ := cs.Claim(t.Context(), web, 3, false)
	further(t.Context())
	if got := cs.Loop.Claims().Own[web.ID].Networks; !slices.Equal(got, []string{networks.Default}) {
		t.Errorf("after the failure in a further network it claims %q", got)
	}
	for i, release := range []func(context.Context){second, first} {
		release(t.Context())
		if got := len(cs.Loop.Claims().Own); got != 1-i {
			t.Errorf("%d claims after release %d, want %d", got, i+1, 1-i)
		}
	}
}
