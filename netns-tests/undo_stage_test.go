package netnstests

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

const (
	separateNetwork = "back"
	numberedNetwork = "7"

	earlierAddress   = "10.40.9.2"
	neighbourAddress = "10.40.9.3"
	witnessAt        = 200 // the last byte of its address
	allowedPort      = 7
	deniedPort       = 9
)

// An entrance is a way onto a network.
type entrance struct {
	name    string
	door    door
	network string // "" is the default network
	user    bool   // the daemon runs without root
	proxied bool
	again   bool      // the subject has an address and a name already
	meets   obstacles // its cells
	late    obstacles // those in which the container runs all the same, and status has the reason
}

// A stage has the hosts on which one entrance is tried. The witness is on the subject's host, so no other host's policy protects it.
//
//	neighbour ── earlier address ── subject ── requested address ── witness      host ═══ peer
type stage struct {
	entrance
	host, peer        *lab.Host
	engine            engineHost
	as                func(...string) lab.Result // runs a command as the daemon's user
	bin               string                     // that user's weave, if it is a copy
	weave             func(...string) lab.Result
	runDir, stateFile string
	// namespace creates a network namespace, and returns its path for the daemon.
	namespace func(t *testing.T) (*lab.NS, string)
	witness   *lab.NS
	passed    atomic.Int64 // datagrams and connections that have reached the witness's denied port
	serial    int          // of other containers
	attempts  int
}

// plainStage launches a host without an engine.
func plainStage(t *testing.T, e entrance) *stage {
	hosts := newLab(t, lab.Config{Hosts: 2}).Hosts
	h := hosts[0]
	s := &stage{entrance: e, host: h, peer: hosts[1], weave: h.Weave, runDir: h.RunDir, stateFile: filepath.Join(h.StateDir, "weave.db")}
	launch(t, s.peer)
	if e.user {
		u := user(t, h, s.peer.IP)
		s.as = u.Run
		s.bin = u.Bin()
		s.weave = u.Weave
		s.runDir = u.RunDir()
		s.stateFile = filepath.Join(u.StateDir(), "weave.db")
		s.namespace = func(t *testing.T) (*lab.NS, string) {
			b, err := u.NewBox()
			must(t, err)
			return b.NS, fmt.Sprintf("/proc/%d/ns/net", b.PID)
		}
	} else {
		launch(t, h, s.peer.IP)
		s.as = func(args ...string) lab.Result { return h.Run(t.Context(), nil, "", args[0], args[1:]...) }
		s.namespace = func(t *testing.T) (*lab.NS, string) {
			c, err := h.NewContainer()
			must(t, err)
			return c.NS, c.Path()
		}
	}
	if e.network == separateNetwork {
		subnets := []map[string]string{{"Prefix": s.subnet(), "Range": s.pool()}}
		must(t, callDaemon(s.socket(), http.MethodPost, "/network", map[string]any{"Name": e.network, "Internal": true, "Subnets": subnets}))
	}
	return s
}

// tryOnEngine tries entrances in turn. They share the engine, and each has new daemons.
func tryOnEngine(t *testing.T, h engineHost, all ...entrance) {
	both := machines(t, 2)
	h.Machine = both[0]
	h.startEngine(t)
	h.importImage(t)
	for _, e := range all {
		t.Run(e.name, func(t *testing.T) { engineStage(t, e, h, both[1].Host).tryAll(t) })
	}
}

func engineStage(t *testing.T, e entrance, h engineHost, peer *lab.Host) *stage {
	h.proxied = e.proxied
	s := &stage{entrance: e, host: h.Host, peer: peer, engine: h, as: h.as, weave: h.weave, runDir: h.Path("/run/weave"), stateFile: h.StateFile()}
	unshare := "unshare -n"
	if h.user {
		s.runDir = h.Path(lab.MachineUserRun + "/weave")
		s.stateFile = h.Path(good(t, h.as("printenv", "HOME")) + "/.local/state/weave/weave.db")
		unshare = "unshare -Urn"
	}
	s.namespace = func(t *testing.T) (*lab.NS, string) {
		pid := good(t, h.as(append(strings.Fields(unshare), "sh", "-c", "sleep 1000 >/dev/null 2>&1 & echo $!")...))
		n := namespaceOn(t, h.Machine, pid)
		t.Cleanup(func() { _ = n.Close() })
		return n, "/proc/" + pid + "/ns/net"
	}
	launch(t, peer)
	good(t, h.launch(peer.IP))
	t.Cleanup(func() {
		good(t, peer.Weave("reset", "--force"))
		good(t, h.weave("reset", "--force"))
	})
	driver := "weavemesh --ipam-driver weavemesh"
	if h.engine == "podman" {
		good(t, h.weave("setup-podman"))
		driver = "weave"
	}
	if e.network != "" {
		good(t, h.client(words("network create -d %s --internal --subnet %s --ip-range %s %s", driver, s.subnet(), s.pool(), e.network)...))
	}
	return s
}

// namespaceOn opens the namespace of a machine's process.
func namespaceOn(t *testing.T, m *lab.Machine, pid string) *lab.NS {
	t.Helper()
	n, err := lab.NSOf(m.Path("/proc/" + pid))
	must(t, err)
	return n
}

func (s *stage) socket() string { return filepath.Join(s.runDir, "weave-api.sock") }

// bridgeNS returns the namespace with the bridge of the network that requests are for.
func (s *stage) bridgeNS(t *testing.T) *lab.NS {
	if s.network == "" {
		return s.host.NS
	}
	return onlySegment(t, s.runDir)
}

// at returns an address in the subnet that requests are for.
func (s *stage) at(last int) string {
	if s.network == "" {
		return fmt.Sprint("10.40.1.", last)
	}
	return fmt.Sprint("10.9.2.", last)
}

func (s *stage) subnet() string { return s.at(0) + "/24" }

// pool returns the part of the subnet from which weave chooses addresses.
func (s *stage) pool() string { return s.at(4) + "/30" }

// populate attaches the witness and the neighbour.
func (s *stage) populate(t *testing.T) {
	answering := func() (*lab.NS, string) {
		n, path := s.namespace(t)
		server, err := n.EchoTCP(fmt.Sprint("0.0.0.0:", allowedPort))
		must(t, err)
		t.Cleanup(func() { server.Close() })
		return n, path
	}
	n, path := answering()
	s.witness = n
	if s.network == numberedNetwork {
		must(t, callDaemon(s.socket(), http.MethodPost, fmt.Sprintf("/attach?network=%s&target=%s&addr=%s/24", s.network, path, s.at(witnessAt)), nil))
	} else {
		_, err := s.addEndpoint(t, s.socket(), path, "witness", nil, s.at(witnessAt))
		must(t, err)
		prints(t, s.at(witnessAt), s.peer.Weave, "dns-lookup", "witness")
	}
	if s.again {
		_, path = answering()
		good(t, s.weave("attach", neighbourAddress+"/24", path))
	}
}

// addEndpoint puts a namespace on the stage's network as a plugin does, with a new container ID.
func (s *stage) addEndpoint(t *testing.T, socket, path, name string, labels map[string]string, addresses ...string) (leave func(), err error) {
	s.serial++
	id := fmt.Sprint("other", s.serial)
	leave = func() { must(t, callDaemon(socket, http.MethodDelete, "/endpoint?interface=eth0&container="+id, nil)) }
	return leave, callDaemon(socket, http.MethodPost, "/endpoint", map[string]any{
		"Container": id, "Interface": "eth0", "Namespace": path, "Network": s.network, "Subnet": s.subnet(), "Addresses": addresses, "Name": name, "Labels": labels,
	})
}

// onPeer is addEndpoint for a new container of the other host.
func (s *stage) onPeer(t *testing.T, name string, labels map[string]string, addresses ...string) (leave func(), err error) {
	c, err := s.peer.NewContainer()
	must(t, err)
	return s.addEndpoint(t, filepath.Join(s.peer.RunDir, "weave-api.sock"), c.Path(), name, labels, addresses...)
}

// squat gives addresses to another container of the host.
func (s *stage) squat(t *testing.T, addresses ...string) (leave func()) {
	t.Helper()
	_, path := s.namespace(t)
	leave, err := s.addEndpoint(t, s.socket(), path, "squatter", nil, addresses...)
	must(t, err)
	return leave
}

// callDaemon is like plugin for any daemon, and also works during a test's clean-up. It returns a refusal as an error.
func callDaemon(socket, method, route string, body any) error {
	_, err := askDaemon(socket, method, route, "", body)
	return err
}

func askDaemon(socket, method, route, accept string, body any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), settle)
	defer cancel()
	sent, _ := json.Marshal(body) // cannot fail
	req, err := http.NewRequestWithContext(ctx, method, "http://weave"+route, bytes.NewReader(sent))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", accept)
	reply, err := clientOf(socket).Do(req)
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if reply.StatusCode >= http.StatusMultipleChoices {
		return nil, errors.New(string(text))
	}
	return text, err
}
