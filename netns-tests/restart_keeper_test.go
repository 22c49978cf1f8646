package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// kept is a daemon of root or a user with two containers, web and db. The server of web denies all names.
type kept struct {
	t       *testing.T
	weave   func(args ...string) lab.Result
	launch  func(args ...string) lab.Result
	pids    func() []int
	runDir  string
	user    *lab.User // owns the containers
	web, db *lab.Box
}

// keeperTime is how long a keeper waits for the next daemon.
const keeperTime = 4 * time.Second

const keptServer, keptDenial = "127.0.0.53", mdns.RcodeNotAuth

// newKept launches the daemon of "root" or "user". program is "" for the one under test.
func newKept(t *testing.T, who, program string) *kept {
	t.Helper()
	needs(t, "nft", "ip")
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	h.Bin = program
	u := newUser(t, h)
	k := &kept{t: t, user: u, weave: u.Weave, launch: u.Launch, pids: u.Daemons, runDir: u.RunDir()}
	if who == "root" {
		k.weave = h.Weave
		k.launch = func(args ...string) lab.Result { return h.Weave(append([]string{"launch"}, args...)...) }
		k.pids = h.PIDs
		k.runDir = h.RunDir
	}
	userRun(t, k.launch())
	var err error
	k.web, err = u.NewBox()
	must(t, err)
	k.db, err = u.NewBox()
	must(t, err)
	k.attach(k.web, "web", "10.2.1.1/24")
	k.attach(k.db, "db", "10.2.1.2/24")
	serveCode(t, k.web.NS, keptServer, keptDenial)
	k.works()
	return k
}

// eachKept runs a test with root's daemon and with a user's.
func eachKept(t *testing.T, test func(t *testing.T, k *kept)) {
	for _, who := range []string{"root", "user"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			test(t, newKept(t, who, ""))
		})
	}
}

func (k *kept) attach(b *lab.Box, name, address string) {
	k.t.Helper()
	userRun(k.t, k.weave("attach", "--name", name, address, strconv.Itoa(b.PID)))
}

// works checks that web resolves and reaches db.
func (k *kept) works() {
	k.t.Helper()
	nameAt(k.t, k.web.NS, keptServer, "db.", "10.2.1.2")
	boxPings(k.t, k.web, "10.2.1.2")
}

// keeper waits until one keeper runs that is not other, and has as many netfilter sockets as two containers need.
func (k *kept) keeper(other int) (pid int) {
	k.t.Helper()
	eventually(k.t, settle, func() error {
		all := slices.DeleteFunc(k.pids(), func(pid int) bool { return !lab.IsKeeper(pid) })
		if len(all) != 1 || all[0] == other {
			return fmt.Errorf("the keepers are %v", all)
		}
		pid = all[0]
		const perContainer = 3 // the table's owner, the queue, and at least one for answers
		if n := countOpen(pid, "socket:"); n < 2*perContainer+3 {
			return fmt.Errorf("the keeper has %d sockets", n)
		}
		return nil
	})
	return pid
}

// countOpen counts the open files of a process whose name begins with prefix.
func countOpen(pid int, prefix string) (n int) {
	fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, fd := range fds {
		name, _ := os.Readlink(fd)
		if strings.HasPrefix(name, prefix) {
			n++
		}
	}
	return n
}

// crash kills the daemon and its supervisor.
func (k *kept) crash() {
	k.t.Helper()
	eventually(k.t, soon, func() error {
		left := slices.DeleteFunc(k.pids(), lab.IsKeeper)
		for _, pid := range left {
			_ = kill(pid) // fails if it has ended
		}
		if len(left) > 0 {
			return fmt.Errorf("processes %v run", left)
		}
		return nil
	})
}

// resume launches the daemon. A killed one may hold its lock for a moment longer.
func (k *kept) resume(args ...string) {
	k.t.Helper()
	eventually(k.t, settle, func() error {
		if r := k.launch(args...); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// ask sends web's query for db. It first waits until the table for DNS over TCP has gone, with whose hooks the kernel drops waiting queries.
func (k *kept) ask() (c *mdns.Conn) {
	k.t.Helper()
	eventually(k.t, soon, func() error {
		if tables := system(k.t, k.web.NS, "nft", "list", "tables"); strings.Contains(tables, "weave-names-tcp") {
			return fmt.Errorf("web has %s", tables)
		}
		return nil
	})
	must(k.t, k.web.Do(func() (err error) { c, err = mdns.Dial("udp", keptServer+":53"); return err }))
	k.t.Cleanup(func() { c.Close() })
	must(k.t, c.WriteMsg(new(mdns.Msg).SetQuestion("db.", mdns.TypeA)), c.SetReadDeadline(time.Now().Add(settle)))
	return c
}

// answer waits for the first answer on a connection of ask.
func (k *kept) answer(c *mdns.Conn) *mdns.Msg {
	k.t.Helper()
	m, err := c.ReadMsg()
	must(k.t, err)
	return m
}

// refusesTCP checks that web's connection to its own server is reset.
func (k *kept) refusesTCP() {
	k.t.Helper()
	if m, err := query(k.web.NS, "tcp", keptServer, "db.weave.local.", mdns.TypeA); !errors.Is(err, unix.ECONNREFUSED) {
		k.t.Errorf("a query by TCP without a daemon: %v, %v; want a refusal", m, err)
	}
}

// state returns what tells web's interface and table from new ones, and whether the interface has lost its carrier.
func (k *kept) state() string {
	k.t.Helper()
	link := system(k.t, k.web.NS, "ip", "-s", "-s", "link", "show", "ethwe")
	index, _, _ := strings.Cut(link, ":")
	counters := strings.Fields(link)
	carrierChanges := counters[len(counters)-1]
	table, _, _ := strings.Cut(system(k.t, k.web.NS, "sh", "-c", "nft -a list ruleset | grep 'weave-names '"), "\n")
	_, handle, _ := strings.Cut(table, "handle ")
	handle, _, _ = strings.Cut(handle, " ")
	return fmt.Sprintf("interface %s, %s changes of its carrier, table %s", index, carrierChanges, handle)
}

// isEmpty waits until no process and no socket of a keeper is left.
func (k *kept) isEmpty() {
	k.t.Helper()
	eventually(k.t, soon, func() error {
		sockets, _ := filepath.Glob(filepath.Join(k.runDir, "[nt]a*s.sock"))
		if left := k.pids(); len(left)+len(sockets) > 0 {
			return fmt.Errorf("processes %v and sockets %v are left", left, sockets)
		}
		return nil
	})
}

// The next daemon takes over the interfaces and the queues of one that has crashed, and answers the queries that came in between.
func TestKeeperBridgesACrash(t *testing.T) {
	area.In(t, area.Hosts, area.User)
	t.Parallel()
	eachKept(t, func(t *testing.T, k *kept) {
		before := k.state()
		keeper := 0
		for range 2 {
			keeper = k.keeper(keeper)
			k.crash()
			asked := k.ask()
			if m, err := query(k.web.NS, "udp", keptServer, "example.com.", mdns.TypeA); err != nil || m.Rcode != keptDenial {
				t.Errorf("another name without a daemon: %v, %v", m, err)
			}
			k.resume()
			if m := k.answer(asked); !slices.Equal(addresses(m), []string{"10.2.1.2"}) {
				t.Errorf("the query without a daemon: %v", m)
			}
			k.works()
			if after := k.state(); after != before {
				t.Errorf("after the crash: %s; before: %s", after, before)
			}
		}
		k.keeper(keeper)
		userRun(t, k.weave("reset", "--force"))
		k.isEmpty()
	})
}

// A keeper lets go of what the daemon has closed, and of the containers that end while no daemon runs. Until then it denies the domain.
func TestKeeperLetsGo(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	eachKept(t, func(t *testing.T, k *kept) {
		keeper := k.keeper(0)
		files := countOpen(keeper, "")
		for range 3 {
			userRun(t, k.weave("detach", "10.2.1.2/24", strconv.Itoa(k.db.PID)))
			k.attach(k.db, "db", "10.2.1.2/24")
			brief, err := k.user.NewBox()
			must(t, err)
			k.attach(brief, "brief", "10.2.1.3/24")
			must(t, brief.Close())
			prints(t, "^2$", k.weave, "report", "-f", "{{.Containers}}")
		}
		k.works()
		eventually(t, soon, func() error {
			if n := countOpen(keeper, ""); n != files {
				return fmt.Errorf("the keeper has %d files, and had %d", n, files)
			}
			return nil
		})
		k.crash()
		if m := k.answer(k.ask()); m.Rcode != keptDenial {
			t.Errorf("the query that no daemon has come for: %v", m)
		}
		if m, err := query(k.web.NS, "udp", keptServer, "db.weave.local.", mdns.TypeA); err != nil || m.Rcode != mdns.RcodeNameError {
			t.Errorf("a name in the domain without a daemon: %v, %v", m, err)
		}
		k.refusesTCP()
		files = countOpen(keeper, "socket:")
		must(t, k.db.Close())
		eventually(t, soon, func() error {
			if n := countOpen(keeper, "socket:"); n > files-3 {
				return fmt.Errorf("the keeper has %d sockets, and had %d before a container ended", n, files)
			}
			return nil
		})
		k.resume()
		nameAt(t, k.web.NS, keptServer, "web.", "10.2.1.1")
		userRun(t, k.weave("stop"))
		must(t, k.web.Close())
		k.isEmpty()
	})
}

// While the daemon is stalled, the keeper denies the domain and passes other queries. It stops when the daemon continues.
func TestKeeperStandsInForStalledDaemon(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	eachKept(t, func(t *testing.T, k *kept) {
		keeper := k.keeper(0)
		resume, err := lab.StallProcess(listenerOf(t, filepath.Join(k.runDir, "weave-api.sock")))
		must(t, err)
		defer resume()
		files := countOpen(keeper, "socket:")
		began := time.Now()
		ask := func(name string, want int) {
			t.Helper()
			var m *mdns.Msg
			must(t, k.web.Do(func() (err error) {
				patient := mdns.Client{Timeout: settle}
				m, _, err = patient.Exchange(new(mdns.Msg).SetQuestion(name, mdns.TypeA), keptServer+":53")
				return err
			}))
			if m.Rcode != want {
				t.Errorf("%s: %v; want the code %d", name, m, want)
			}
		}
		ask("db.weave.local.", mdns.RcodeNameError)
		if waited := time.Since(began); waited < 2*time.Second {
			t.Errorf("the first query has waited only %v for the daemon", waited)
		}
		began = time.Now()
		ask("example.com.", keptDenial)
		ask("db.", keptDenial)
		ask("A.b.WEAVE.local.", mdns.RcodeNameError)
		if waited := time.Since(began); waited >= 3*2*time.Second {
			t.Errorf("further queries have waited as long as the first: %v", waited)
		}
		k.refusesTCP()
		eventually(t, soon, func() error {
			if n := countOpen(keeper, "socket:"); n > files {
				return fmt.Errorf("the keeper has %d sockets, and had %d", n, files)
			}
			return nil
		})
		resume()
		k.works()
		if gap, err := k.web.NameGap(keptServer, "db.weave.local", time.Second, settle, func() error { return nil }); err != nil {
			t.Errorf("names after the stall: %v, %v", gap, err)
		}
	})
}

// The daemon replaces a keeper that is killed or stalled. So does the next daemon.
func TestKeeperIsReplaced(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	eachKept(t, func(t *testing.T, k *kept) {
		stall := func(pid int) {
			resume, err := lab.StallProcess(pid)
			must(t, err)
			t.Cleanup(resume)
		}
		keeper := k.keeper(0)
		must(t, kill(keeper))
		keeper = k.keeper(keeper)

		stall(keeper)
		userRun(t, k.weave("detach", "10.2.1.2/24", strconv.Itoa(k.db.PID)))
		k.attach(k.db, "db", "10.2.1.2/24")
		k.works()
		keeper = k.keeper(keeper)

		stall(keeper)
		k.crash()
		k.resume()
		k.works()
		k.keeper(keeper)
	})
}

// A user's daemon repairs the interfaces that it has taken from the keeper.
func TestKeptInterfacesAreRepaired(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	k := newKept(t, "user", "")
	keeper := 0
	for _, change := range []string{"ip addr flush dev ethwe", "ip link set ethwe down", "ip link del ethwe"} {
		keeper = k.keeper(keeper)
		k.crash()
		system(t, k.db.NS, "sh", "-c", change)
		k.resume()
		k.works()
	}
	k.keeper(keeper)
	userRun(t, k.weave("stop"))
	k.resume("--mtu", "1300")
	if link := system(t, k.db.NS, "ip", "link", "show", "ethwe"); !strings.Contains(link, " mtu 1300 ") {
		t.Errorf("after a launch with another MTU: %s", link)
	}
	k.works()
}

// The daemon takes over from the keeper of the previous release, and no query is denied in between.
func TestKeeperOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	current, err := lab.Binary()
	must(t, err)
	k := newKept(t, "user", releaseBinary(t, previousRelease))
	program, err := os.ReadFile(current)
	must(t, err, lab.WriteProgram(k.user.Bin()+".new", program))
	userRun(t, k.weave("stop"))
	must(t, os.Rename(k.user.Bin()+".new", k.user.Bin()))
	asked := k.ask()
	k.resume()
	// The kernel drops waiting queries when a release replaces a chain of another. A resolver then asks again.
	must(t, asked.WriteMsg(new(mdns.Msg).SetQuestion("db.", mdns.TypeA)))
	if m := k.answer(asked); !slices.Equal(addresses(m), []string{"10.2.1.2"}) {
		t.Errorf("the query during the upgrade: %v", m)
	}
	k.works()
	// A queue whose reader gives no signs lets queries pass after two seconds.
	gap, err := k.web.NameGap(keptServer, "db.weave.local", 3*time.Second, settle, func() error { return nil })
	if err != nil {
		t.Errorf("names after the upgrade: %v, %v", gap, err)
	}
}
