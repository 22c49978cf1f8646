//go:build scale

package netnstests

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// dockerRounds returns the number of rounds per measurement, from WEAVE_ROUNDS (such as 15). The machine should otherwise be idle.
func dockerRounds(t *testing.T) int {
	t.Helper()
	rounds, err := strconv.Atoi(os.Getenv("WEAVE_ROUNDS"))
	if err != nil || rounds < 1 {
		t.Fatal("say how many: WEAVE_ROUNDS=15")
	}
	return rounds
}

// besideBridge returns hosts whose Docker has its default bridge and two weave networks: "weave" on the default network, and the separate
// network "front".
func besideBridge(t *testing.T, hosts int, flags ...string) []*lab.Machine {
	t.Helper()
	ms := dockers(t, hosts, "--ip-masq")
	if len(flags) > 0 {
		for i, m := range ms {
			good(t, m.Weave("stop"))
			good(t, m.Weave(append(append([]string{"launch"}, flags...), ms[len(ms)-1-i].Host.IP)...))
		}
	}
	good(t, ms[0].Docker("network", "create", "-d", "weavemesh", "front"))
	eventually(t, settle, func() error {
		if r := ms[len(ms)-1].Docker("network", "inspect", "front"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	return ms
}

func middle(list []float64) float64 {
	sorted := slices.Sorted(slices.Values(list))
	return sorted[len(sorted)/2]
}

// A hundred containers that start at once all have their network when their program begins.
func TestDockerNetworksCrowd(t *testing.T) {
	area.In(t, area.Docker)
	m := besideBridge(t, 1)[0]
	for _, network := range []string{"weave", "front"} {
		t.Run(network, func(t *testing.T) {
			began := time.Now()
			count := 0
			var mu sync.Mutex
			var all sync.WaitGroup
			for range 100 {
				all.Go(func() {
					r := m.Docker("run", "--rm", "--net", network, lab.ImageName, "sh", "-c", "ip -o -4 addr | grep ethwe | awk '{print $4}'")
					mu.Lock()
					defer mu.Unlock()
					addr := strings.TrimSpace(r.Stdout)
					if r.RC != 0 || addr == "" {
						t.Errorf("a container has %q: %v", addr, r)
					}
					count++
				})
			}
			all.Wait()
			t.Logf("%d containers in %v", count, time.Since(began))
		})
	}
}

// Measures TCP throughput in weave's networks: on one host relative to Docker's bridge, between two hosts relative to the network "weave".
func TestDockerNetworksThroughput(t *testing.T) {
	area.In(t, area.Docker)
	needs(t, "iperf3", "nsenter")
	compare := func(t *testing.T, from, to *lab.Machine, networks ...string) {
		t.Helper()
		gbits := map[string][]float64{}
		pids, addrs := map[string][2]string{}, map[string]string{}
		for _, n := range networks {
			var pid [2]string
			for i, m := range []*lab.Machine{from, to} {
				name := fmt.Sprintf("%s%d", n, i)
				good(t, m.Docker("run", "-d", "--net", n, "--name", name, lab.ImageName))
				pid[i] = good(t, m.Docker("inspect", "-f", "{{.State.Pid}}", name))
			}
			pids[n], addrs[n] = pid, addressIn(t, to, n, n+"1")
			eventually(t, settle, func() error {
				if r := from.Docker("exec", n+"0", "ping", "-c1", "-W1", addrs[n]); r.RC != 0 {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
		}
		for i := range dockerRounds(t) {
			for j := range networks {
				n := networks[(i+j)%len(networks)]
				gbits[n] = append(gbits[n], streamWithin(t, from, to, pids[n], addrs[n]))
			}
		}
		for _, n := range networks[1:] {
			var ratios []float64
			for i, g := range gbits[n] {
				ratios = append(ratios, g/gbits[networks[0]][i])
			}
			t.Logf("%s %.2f Gb/s, %s %.2f Gb/s, median of ratios %.3f", n, middle(gbits[n]), networks[0], middle(gbits[networks[0]]), middle(ratios))
		}
		for i, m := range []*lab.Machine{from, to} {
			for _, n := range networks {
				good(t, m.Docker("rm", "-f", fmt.Sprintf("%s%d", n, i)))
			}
		}
	}
	t.Run("one host", func(t *testing.T) {
		m := besideBridge(t, 1)[0]
		compare(t, m, m, "bridge", "weave", "front")
	})
	t.Run("kernel path", func(t *testing.T) {
		ms := besideBridge(t, 2)
		eventually(t, soon, func() error {
			if s := ms[0].Weave("status", "connections").Stdout; !strings.Contains(s, " fastdp ") {
				return fmt.Errorf("not on the kernel path: %s", s)
			}
			return nil
		})
		compare(t, ms[0], ms[1], "weave", "front")
	})
	t.Run("user space", func(t *testing.T) {
		ms := besideBridge(t, 2, "--no-fastdp")
		compare(t, ms[0], ms[1], "weave", "front")
	})
}

// streamWithin measures one TCP connection between the namespaces of two processes, in Gb/s.
func streamWithin(t *testing.T, from, to *lab.Machine, pids [2]string, addr string) float64 {
	t.Helper()
	served := make(chan lab.Result, 1)
	go func() { served <- to.Run("nsenter", "-t", pids[1], "-n", "iperf3", "-s", "-1", "-p", "5001") }()
	var report struct {
		End struct {
			Received struct {
				Bits float64 `json:"bits_per_second"`
			} `json:"sum_received"`
		} `json:"end"`
	}
	eventually(t, soon, func() error {
		r := from.Run("nsenter", "-t", pids[0], "-n", "iperf3", "-c", addr, "-p", "5001", "-O", "0.2", "-t", "1", "-J", "--connect-timeout", "2000")
		if err := json.Unmarshal([]byte(r.Stdout), &report); err != nil || report.End.Received.Bits == 0 {
			return fmt.Errorf("iperf3 measured nothing: %v, %v", err, r)
		}
		return nil
	})
	<-served
	return report.End.Received.Bits / 1e9
}
