package netnstests

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A host with a past joins a network, and nothing that worked there changes. The rows are in join_rows_test.go.
//
//	sender ── host1 ═══ host2 ── server     host3 is the newcomer, and host4 its former peer
func TestJoinTable(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	joinTable(t, "")
}

// The same holds if the members run the previous release. To save time, the ways take turns with the newcomer's age.
func TestJoinTableBesidePreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	joinTable(t, releaseBinary(t, previousRelease))
}

// joinWay is a way to join a network.
type joinWay struct {
	name    string
	invited bool
	refuses bool // if containers conflict
	stopped bool // the newcomer's daemon
	join    func(m *meeting) lab.Result
}

var joinWays = []joinWay{
	{name: "join", invited: true, refuses: true, join: func(m *meeting) lab.Result { return m.newcomer.Weave("join", m.invitation) }},
	{name: "join-force", invited: true, join: func(m *meeting) lab.Result { return m.newcomer.Weave("join", "--force", m.invitation) }},
	{
		name: "launch-join", invited: true, refuses: true, stopped: true,
		join: func(m *meeting) lab.Result { return m.newcomer.Weave("launch", "--join", m.invitation) },
	},
	{name: "connect", join: func(m *meeting) lab.Result { return m.newcomer.Weave("connect", m.one.IP) }},
	{name: "connect-on-member", join: func(m *meeting) lab.Result { return m.one.Weave("connect", m.newcomer.IP) }},
	{name: "launch-peer", stopped: true, join: func(m *meeting) lab.Result { return m.newcomer.Weave("launch", m.password(), m.one.IP) }},
}

// joinRow is one kind of replicated state. Any of its functions may be nil.
type joinRow struct {
	name     string
	network  func(t *testing.T) // creates the members' state
	past     func(t *testing.T) // creates the newcomer's
	conflict []string           // the containers that make a join refuse: the newcomer's, then the network's
	resolve  func(t *testing.T) // ends the conflict; by default the plugin removes the container
	kept     func(t *testing.T) // checks the members, after a refusal and after the join
	joined   func(t *testing.T) // checks the outcome of the join
}

// joinPast is a set of rows that one newcomer can carry at once.
type joinPast struct {
	name  string
	block string // the first two bytes of the network's range
	rows  func(m *meeting) []joinRow
}

// meeting is one network and one newcomer.
type meeting struct {
	way                        joinWay
	block                      string
	one, two, newcomer, former *lab.Host
	dir                        string
	invitation                 string
	result                     lab.Result         // of the command that joined
	guarded                    bool               // the network's policy denies UDP port 9
	ours, theirs               map[string]*lodger // the containers of the network and of the newcomer
}

// lodger is a container that a plugin has attached.
type lodger struct {
	*lab.Container
	addr string // its first
}

const (
	networkPassword = "--password=production"
	secondHostName  = "--name=02:00:00:00:00:22"
)

func joinTable(t *testing.T, membersBin string) {
	for i, past := range joinPasts {
		for j, way := range joinWays {
			ages := []string{"older", "newer"}
			if membersBin != "" {
				ages = []string{ages[(i+j)%2]}
			}
			for _, age := range ages {
				t.Run(past.name+","+way.name+","+age, func(t *testing.T) {
					t.Parallel()
					h := newLab(t, lab.Config{Hosts: 4}).Hosts
					m := &meeting{
						way: way, block: past.block, one: h[0], two: h[1], newcomer: h[2], former: h[3], dir: t.TempDir(),
						ours: map[string]*lodger{}, theirs: map[string]*lodger{},
					}
					m.one.Bin = membersBin
					m.two.Bin = membersBin
					rows := past.rows(m)
					if age == "older" {
						m.livePast(t, rows)
						m.buildNetwork(t, rows)
					} else {
						m.buildNetwork(t, rows)
						m.livePast(t, rows)
					}
					m.meet(t, rows)
				})
			}
		}
	}
}

func (m *meeting) members() []*lab.Host { return []*lab.Host{m.one, m.two} }

func (m *meeting) all() []*lab.Host { return []*lab.Host{m.one, m.two, m.newcomer} }

// password returns the newcomer's option. Without an invitation it needs the network's password.
func (m *meeting) password() string {
	if m.way.invited {
		return "--password=trial"
	}
	return networkPassword
}

func (m *meeting) buildNetwork(t *testing.T, rows []joinRow) {
	addresses := "--ipalloc-range=" + m.block + ".0.0/12"
	launch(t, m.one, networkPassword, addresses)
	launch(t, m.two, networkPassword, addresses, secondHostName, m.one.IP)
	waitMesh(t, m.members()...)
	m.start(t, m.two, "server", "", m.block+".0.1")
	m.start(t, m.one, "sender", "", m.block+".0.2")
	for _, row := range rows {
		perform(t, row.network)
	}
}

func (m *meeting) livePast(t *testing.T, rows []joinRow) {
	launch(t, m.newcomer, m.password())
	for _, row := range rows {
		perform(t, row.past)
	}
}

func perform(t *testing.T, step func(t *testing.T)) {
	if step != nil {
		step(t)
	}
}

// meet joins the newcomer under traffic, and checks each row.
func (m *meeting) meet(t *testing.T, rows []joinRow) {
	if m.way.invited {
		m.invitation = invitationOf(t, m.one)
	}
	lossless := m.traffic(t)
	conflicts := slices.ContainsFunc(rows, func(row joinRow) bool { return row.conflict != nil })
	if m.way.refuses && conflicts {
		m.refusal(t, rows)
	}
	m.result = m.attempt(t)
	good(t, m.result)
	waitMesh(t, m.all()...)
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			perform(t, row.joined)
			perform(t, row.kept)
		})
	}
	t.Run("traffic", lossless)
}

func (m *meeting) attempt(t *testing.T) lab.Result {
	if m.way.stopped {
		good(t, m.newcomer.Weave("stop"))
	}
	return m.way.join(m)
}

// refusal checks that a join fails and changes nothing. It then removes the newcomer's conflicting containers.
func (m *meeting) refusal(t *testing.T, rows []joinRow) {
	before := m.newcomerState()
	r := m.attempt(t)
	if r.RC == 0 {
		t.Fatalf("joined although containers conflict: %v", r)
	}
	if m.way.stopped {
		good(t, m.newcomer.Weave("launch", m.password()))
	}
	eventually(t, soon, func() error {
		if after := m.newcomerState(); after != before {
			return fmt.Errorf("the refusal has changed the newcomer from\n%s\nto\n%s", before, after)
		}
		return nil
	})
	consistsOf(t, m.members()...)
	for _, row := range rows {
		t.Run("refused,"+row.name, func(t *testing.T) {
			for _, name := range row.conflict {
				bad(t, r, name)
			}
			perform(t, row.kept)
		})
		if row.resolve != nil {
			row.resolve(t)
		} else if row.conflict != nil {
			leaves(t, m.newcomer, m.theirs[row.conflict[0]].Name, "eth0")
		}
	}
}

func (m *meeting) newcomerState() string {
	var b strings.Builder
	for _, command := range []string{"policy show", "ps", "status networks", "status ipam", "status dns", "client list"} {
		b.WriteString(m.newcomer.Weave(strings.Fields(command)...).Stdout)
	}
	return b.String()
}

// traffic sends datagrams between the members, each as a new flow. The returned test ends that. It fails if one was lost, or passed
// against the policy.
func (m *meeting) traffic(t *testing.T) (lossless func(t *testing.T)) {
	sender := m.ours["sender"]
	server := m.ours["server"]
	echo, err := server.EchoUDP(server.addr + ":7")
	must(t, err)
	t.Cleanup(func() { echo.Close() })
	denied, err := server.Listen(server.addr + ":9")
	must(t, err)
	t.Cleanup(func() { denied.Close() })
	pings(t, sender.Container, server.addr, settle)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	var lost error
	go func() {
		defer close(ended)
		for tick := time.Tick(20 * time.Millisecond); lost == nil && ctx.Err() == nil; {
			<-tick
			_ = sender.Send("eth0", server.addr+":9", "probe")
			lost = sender.AskUDP(server.addr+":7", []byte("work"), soon)
		}
	}()
	stop := func() {
		cancel()
		<-ended
	}
	t.Cleanup(stop)
	return func(t *testing.T) {
		stop()
		must(t, lost)
		if _, err := denied.Expect("probe", 100*time.Millisecond); m.guarded && err == nil {
			t.Error("a datagram has passed against the network's policy")
		}
	}
}

// start attaches a container as a plugin does. An empty address is allocated. Each label gets the value "true".
func (m *meeting) start(t *testing.T, h *lab.Host, name, network, addr string, labels ...string) *lodger {
	t.Helper()
	c, err := h.NewContainer()
	must(t, err)
	set := map[string]string{}
	for _, label := range labels {
		set[label] = "true"
	}
	got := joins(t, h, map[string]any{
		"Container": c.Name, "Interface": "eth0", "Namespace": c.Path(), "Name": name, "Network": network,
		"Addresses": strings.Fields(addr), "Labels": set, "Wait": settle,
	})
	started := &lodger{Container: c}
	started.addr, _, _ = strings.Cut(got.Addresses[0], "/")
	if h == m.newcomer {
		m.theirs[name] = started
	} else {
		m.ours[name] = started
	}
	return started
}

// create creates a network as Podman's plugin does.
func (m *meeting) create(t *testing.T, h *lab.Host, name, subnet string) {
	t.Helper()
	file := filepath.Join(m.dir, fmt.Sprint(name, h.Index))
	must(t, os.WriteFile(file, nil, 0o644))
	request := map[string]any{"Name": name, "File": file, "New": true, "Subnets": []map[string]string{{"Prefix": subnet}}}
	if code, text := plugin(t, h, http.MethodPost, "/network", request, nil); code != http.StatusOK {
		t.Fatalf("create %s: %d %s", name, code, text)
	}
}
