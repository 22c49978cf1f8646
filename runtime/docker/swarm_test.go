package docker_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// The response is that of Docker 20.10 on a swarm's manager.
func TestSwarm(t *testing.T) {
	e := serve(t, &wire{answer: func(w http.ResponseWriter, _ *http.Request, what string) {
		switch {
		case what == "/info":
			fmt.Fprint(w, `{"Swarm":{"NodeAddr":"10.99.0.1","RemoteManagers":[{"NodeID":"a","Addr":"10.99.0.1:2377"},{"NodeID":"b","Addr":"10.99.0.2:2377"}]}}`)
		case strings.HasPrefix(what, "/networks/front"):
			fmt.Fprint(w, `{"Name":"front","Services":{"":{"VIP":"<nil>"},"web":{"VIP":"10.0.1.2","Tasks":[]},"robin":{"VIP":"<nil>"}}}`)
		default:
			http.Error(w, `{"message":"no such network"}`, http.StatusNotFound)
		}
	}})
	managers, err := e.SwarmManagers(t.Context())
	if err != nil || !slices.Equal(managers, []string{"10.99.0.2"}) {
		t.Errorf("managers: %v, %v", managers, err)
	}
	addresses, err := e.VirtualAddresses(t.Context(), "front")
	if err != nil || len(addresses) != 1 || addresses["web"].String() != "10.0.1.2" {
		t.Errorf("virtual addresses: %v, %v", addresses, err)
	}
	if _, err := e.VirtualAddresses(t.Context(), "none"); err == nil {
		t.Error("a network that is not there has services")
	}
}
