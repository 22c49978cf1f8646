package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// SwarmManagers returns the addresses of the swarm's other managers. It returns none if the engine is not in a swarm.
func (e *Engine) SwarmManagers(ctx context.Context) (out []string, err error) {
	err = e.Call(ctx, "ask for the swarm's managers", func(ctx context.Context, api *client.Client) error {
		got, err := api.Info(ctx, client.InfoOptions{})
		if err != nil {
			return err
		}
		for _, m := range got.Info.Swarm.RemoteManagers {
			if host, _, err := net.SplitHostPort(m.Addr); err == nil && host != got.Info.Swarm.NodeAddr {
				out = append(out, host)
			}
		}
		return nil
	})
	return out, err
}

// maxNetwork is the size limit of a network's description, in bytes.
const maxNetwork = 64 << 20

// VirtualAddresses returns the virtual addresses of the services in a swarm network, by service name. Every node with a task in the network
// knows them.
func (e *Engine) VirtualAddresses(ctx context.Context, network string) (map[string]netip.Addr, error) {
	out := map[string]netip.Addr{}
	err := e.Call(ctx, "ask for the services in "+network, func(ctx context.Context, api *client.Client) error {
		// NetworkInspect fails on "<nil>", which Docker reports for a service without a virtual address.
		dial := api.Dialer()
		direct := http.Client{Transport: &http.Transport{
			DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		}}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker/v"+api.ClientVersion()+"/networks/"+network+"?verbose=true", nil)
		if err != nil {
			return err
		}
		reply, err := direct.Do(req)
		if err != nil {
			return err
		}
		defer reply.Body.Close()
		if reply.StatusCode != http.StatusOK {
			return fmt.Errorf("the engine answers %s", reply.Status)
		}
		var got struct {
			Services map[string]struct{ VIP string }
		}
		if err := json.NewDecoder(io.LimitReader(reply.Body, maxNetwork)).Decode(&got); err != nil {
			return err
		}
		for name, s := range got.Services {
			if a, err := netip.ParseAddr(s.VIP); err == nil && name != "" {
				out[name] = a
			}
		}
		return nil
	})
	return out, err
}

// InSwarm reports whether the engine is a node of a swarm, even one that is locked or still joining.
func (e *Engine) InSwarm(ctx context.Context) (in bool, err error) {
	err = e.Call(ctx, "ask for the swarm", func(ctx context.Context, api *client.Client) error {
		got, err := api.Info(ctx, client.InfoOptions{})
		state := got.Info.Swarm.LocalNodeState
		in = state != "" && state != swarm.LocalNodeStateInactive
		return err
	})
	return in, err
}
