package plugin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"syscall"

	"weave.example/weave/runtime"
)

// A Finisher is a Driver that completes a container's namespace after dockerd has configured it. Neither method can refuse.
type Finisher interface {
	Driver
	// ExpectPorts is called after Join, with the ports that the container asks to publish.
	ExpectPorts(endpoint string, ports []runtime.PublishedPort)
	// Finish is called for each of a container's endpoints whenever it has joined or left a network of any driver. Since Docker 28 the
	// interfaces are complete by then, and a program that is starting waits. So does Docker's API for that container.
	Finish(ctx context.Context, endpoint string)
}

const (
	// finishMethod is the call by which dockerd collects a container's published ports.
	finishMethod = "EndpointOperInfo"
	labelPorts   = "com.docker.network.portmap"
)

// finish answers finishMethod. It succeeds whatever happens.
func (s *Server) finish(w http.ResponseWriter, r *http.Request) {
	defer answer(w, none{})
	var req endpointRequest
	c, err := readCall(w, r)
	d, finishes := s.driver.(Finisher)
	if !finishes || err != nil || c.decode(&req) != nil {
		return
	}
	ctx, done := context.WithTimeout(r.Context(), Timeout-margin)
	s.calls.Go(func() {
		defer done()
		d.Finish(ctx, req.EndpointID)
	})
	<-ctx.Done()
}

// ports returns the published ports in a request to join.
func (r endpointRequest) ports() (list []runtime.PublishedPort) {
	var bindings []struct {
		Proto                       int
		HostIP                      netip.Addr
		Port, HostPort, HostPortEnd uint16
	}
	text, _ := json.Marshal(r.Options[labelPorts]) // it was JSON before
	if json.Unmarshal(text, &bindings) != nil {
		return nil
	}
	names := map[int]string{syscall.IPPROTO_TCP: "tcp", syscall.IPPROTO_UDP: "udp"}
	for _, b := range bindings {
		if b.HostPortEnd > b.HostPort { // dockerd will choose one
			b.HostPort = 0
		}
		list = append(list, runtime.PublishedPort{Proto: names[b.Proto], Port: b.Port, Host: b.HostIP.Unmap(), HostPort: b.HostPort})
	}
	return list
}
