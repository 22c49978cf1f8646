package inventory_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
)

// A pod has an attached infra container with the process 1, and a member with the process 2.
type pod struct {
	*inventory.Residents
	infra, member runtime.Container
	running       map[string]bool // by process ID; all are in one namespace
	ports         *ports.Ports
	run           string
}

func newPod(t *testing.T) *pod {
	b := nodetest.NewBase(t)
	p := &pod{infra: nodetest.Container(1, "shop"), member: nodetest.Container(2, "web"), running: map[string]bool{"1": true, "2": true, "3": true}}
	p.member.Joins = true
	p.member.InfraID = p.infra.ID
	b.Attach(t, p.infra, 0, "10.32.0.1/12")
	b.Kernel.Find = func(pid string) (runtime.Target, error) {
		if !p.running[pid] {
			return runtime.Target{}, netlink.ErrNoTarget
		}
		namespace := nodetest.Namespace(1)
		namespace.Text = pid
		return namespace, nil
	}
	p.ports = b.Ports
	p.run = t.TempDir()
	p.Residents = inventory.OpenResidents(p.ports, p.run, nodetest.Quiet)
	return p
}

func (p *pod) wantBeside(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, r := range p.Beside(p.infra.ID) {
		got = append(got, r.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pod has the members %q, want %q", got, want)
	}
}

// The next daemon knows the members, also one that only the hook has seen. None counts after its process has ended.
func TestMembersOutlastTheDaemon(t *testing.T) {
	p := newPod(t)
	p.Put(p.member)
	p.Put(p.infra)
	unheard := nodetest.Container(3, "logs")
	unheard.Env = []string{"PASSWORD=secret"}
	if err := left.ResidentOf(unheard, nodetest.Namespace(1)).Save(p.run); err != nil {
		t.Fatal(err)
	}
	p.Residents = inventory.OpenResidents(p.ports, p.run, nodetest.Quiet)
	p.wantBeside(t, "logs", "web")
	if r, _ := p.Get(p.infra.ID); !r.Infra || p.OwnerOf(unheard.ID) != p.infra.ID {
		t.Errorf("the infra container is %+v, and the owner %q", r, p.OwnerOf(unheard.ID))
	}
	if r, _ := p.Get(unheard.ID); r.Env != nil {
		t.Errorf("the file holds the environment %q", r.Env)
	}
	p.running["2"] = false
	p.wantBeside(t, "logs")
	p.Residents = inventory.OpenResidents(p.ports, p.run, nodetest.Quiet)
	if files := left.Residents(p.run, func(string) bool { return true }); len(files) != 2 {
		t.Errorf("want two files, got %+v", files)
	}
}

// A late report of an exit does not remove the container's next run.
func TestDeleteAfterRestart(t *testing.T) {
	p := newPod(t)
	p.Put(p.member)
	first, _ := p.Get(p.member.ID)
	p.running[strconv.Itoa(p.member.PID)] = false
	p.member.PID = 3
	p.Put(p.member)
	p.Delete(first)
	p.wantBeside(t, "web")
}

// The owner hears of labels that become known, and of nothing that it knew.
func TestChangesOfResidents(t *testing.T) {
	p := newPod(t)
	var heard []string
	p.OnChange(func(ids ...string) {
		r, _ := p.Get(p.member.ID)
		heard = append(heard, fmt.Sprint(slices.Contains(ids, p.infra.ID), r.Labels))
	})
	p.Put(p.infra)
	for _, labels := range []map[string]string{filter.Doubted(nil, filter.UnknownLabels), {"app": "api"}, {"app": "api"}} {
		p.member.Labels = labels
		p.Put(p.member)
	}
	if want := []string{"true map[weave.unknown:labels]", "true map[app:api]"}; !slices.Equal(heard, want) {
		t.Errorf("heard %q, want %q", heard, want)
	}
}

// The hook finds a policy in the files as soon as there is one, and no longer.
func TestPoliced(t *testing.T) {
	p := newPod(t)
	p.Put(p.infra)
	for _, policed := range []bool{true, false} {
		p.SetPoliced(policed)
		if files := left.Residents(p.run, func(string) bool { return true }); len(files) != 1 || files[0].Policed != policed {
			t.Errorf("with a policy: %v; got the files %+v", policed, files)
		}
	}
}

// Joiners count by ID and by name, by way of members and of each other, and for the next daemon too.
func TestJoiners(t *testing.T) {
	p := newPod(t)
	p.Put(p.infra)
	p.Put(p.member)
	var heard []string
	p.OnChange(func(ids ...string) { heard = ids })
	joiner := func(name, target string) runtime.Container {
		return runtime.Container{ID: "id-" + name, Name: name, NetworkMode: "container:" + target}
	}
	want := func(names ...string) {
		t.Helper()
		var got []string
		for _, c := range p.Joiners(p.infra) {
			got = append(got, c.Name)
		}
		slices.Sort(got)
		if !slices.Equal(got, names) {
			t.Errorf("the joiners are %q, want %q", got, names)
		}
	}
	everything := func(string) bool { return true }
	for _, target := range []string{p.infra.ID, "shop", p.member.ID} {
		heard = nil
		p.SetJoiners(everything, []runtime.Container{joiner("a", "id-b"), joiner("b", target), joiner("loop", "loop"), joiner("other", "db")})
		want("a", "b")
		if !slices.Contains(heard, p.infra.ID) {
			t.Errorf("the owner has not heard of a joiner of %s", target)
		}
	}
	p.Residents = inventory.OpenResidents(p.ports, p.run, nodetest.Quiet)
	want("a", "b")
	p.SetJoiners(func(id string) bool { return id == "id-a" }, nil)
	want("b")
}
