package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"
)

// askEngine sends a GET request to the machine's engine and returns the reply's body. Docker and Podman both serve Docker's API.
func (m *Machine) askEngine(path string, limit time.Duration) ([]byte, error) {
	client := http.Client{Timeout: limit, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", m.Path(m.socket))
		},
	}}
	resp, err := client.Get("http://engine" + path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("the engine answers %s: %s", resp.Status, body)
	}
	return body, err
}

// Serves reports whether the lab has started an engine's service on the machine.
func (m *Machine) Serves() bool { return m.socket != "" }

// Inside runs a command in the namespaces of a container of the engine that was started last. It starts fewer processes than the
// engine's exec, but does not apply the container's user, capabilities and limits.
func (m *Machine) Inside(container string, args ...string) Result {
	var c struct{ State struct{ Pid int } }
	body, err := m.askEngine("/containers/"+container+"/json", commandLong)
	if err == nil {
		err = json.Unmarshal(body, &c)
	}
	if err == nil && c.State.Pid == 0 {
		err = fmt.Errorf("container %s does not run", container)
	}
	if err != nil {
		return Result{Args: args, RC: -1, Err: err}
	}
	return m.Beside(c.State.Pid, args...)
}

// Beside runs a command in the namespaces of a process of the machine.
func (m *Machine) Beside(pid int, args ...string) Result {
	return m.Run(append([]string{"nsenter", "-t", strconv.Itoa(pid), "-m", "-u", "-n", "-p", "-r", "-w", "--"}, args...)...)
}
