package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	addon "weave.example/weave/internal/platform/kubernetes"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// The nodes of a cluster move at the same time, because the two networks do not reach each other. They agree through annotations of
// weave's ConfigMap:
//
//  1. Each pod that could take its node over announces itself as a member.
//  2. The pod that sees a member on every live node writes the estate, and deletes Weave Net's DaemonSet.
//  3. Each pod withdraws its announcement, and waits for its router to end (pods.go).
//
// If the user has deleted the DaemonSet, the estate comes from any snapshot, or else from the members' bridges.
const (
	estateKey    = "weave-net"
	memberPrefix = "prepared.weave-net/" // and the name of a pod

	oldAddon     = "weave-net"
	oldDaemonSet = "/apis/apps/v1/namespaces/kube-system/daemonsets/" + oldAddon
	oldConfigMap = "/api/v1/namespaces/kube-system/configmaps/" + oldAddon // outlives the manifest
	deleteOld    = "'kubectl -n kube-system delete daemonset " + oldAddon + "'"

	// patience limits the wait for other nodes when Weave Net has gone, and the cluster has no network.
	patience = time.Minute
)

// An estate is what all nodes inherit. It stays in the ConfigMap for those that were down.
type estate struct {
	Range netip.Prefix // invalid if no node has Weave Net's bridge any more
	MTU   int
	Ring  []api.IPAMEntry
}

// A member is a node with what it has of Weave Net.
type member struct {
	Node    string
	Traces  bool         // a bridge or a plugin
	Peer    string       // the bridge's MAC address; "" without a bridge
	Gateway netip.Prefix // the bridge's address
	MTU     int
}

// settings is weave's ConfigMap.
type settings struct {
	kubernetes.Meta `json:"metadata"`
	Data            map[string]string
}

// members returns the announcements, by pod.
func (s settings) members() map[string]member {
	all := map[string]member{}
	for key, text := range s.Annotations {
		var m member
		if pod, ok := strings.CutPrefix(key, memberPrefix); ok && json.Unmarshal([]byte(text), &m) == nil {
			all[pod] = m
		}
	}
	return all
}

// An agreement is one pod's part in those steps.
type agreement struct {
	addon.Successor
	deadline time.Time // the end of patience

	estate estate
	sawOld bool // the DaemonSet has existed

	rehearsed  netip.Prefix // the range of the last successful rehearsal
	missing    []string     // the result of the last census
	nextCensus time.Time
}

// step returns nil once the DaemonSet is gone and the node can inherit g.estate. Otherwise it returns the reason to wait. own is the
// estate according to the node's snapshot, or nil.
func (g *agreement) step(ctx context.Context, now time.Time, self member, own *estate) error {
	var s settings
	running, err := g.exists(ctx, oldDaemonSet, nil)
	if err == nil {
		_, err = g.exists(ctx, g.Map, &s)
	}
	if err != nil {
		return err
	}
	if running {
		g.sawOld, g.deadline = true, now.Add(patience)
		return g.dismiss(ctx, now, s, self, own)
	}
	if json.Unmarshal([]byte(s.Annotations[estateKey]), &g.estate) != nil {
		if own == nil {
			if own, err = g.reconstruct(ctx, now, s, self); own == nil {
				return err
			}
		}
		if err := g.bequeath(ctx, s, *own); err != nil {
			return err
		}
		g.estate = *own
	}
	if self.Peer == "" && own == nil { // it has no addresses to keep, so the user's range counts
		g.estate.Range, _ = netip.ParsePrefix(strings.TrimSpace(s.Data["range"]))
	}
	return cmp.Or(g.announce(ctx, s, nil), g.check(ctx, s, g.estate))
}

// dismiss deletes the DaemonSet if all nodes are prepared. It always returns a reason to wait.
func (g *agreement) dismiss(ctx context.Context, now time.Time, s settings, self member, own *estate) (err error) {
	if own != nil {
		err = g.check(ctx, s, *own)
	} else if self.Traces {
		err = fmt.Errorf("no report from Weave Net at %s: repair its pod, or go on without by %s", defaultRouter, deleteOld)
	}
	if err != nil {
		return errors.Join(err, g.announce(ctx, s, nil))
	}
	if err := cmp.Or(g.announce(ctx, s, &self), g.census(ctx, now, s, false)); err != nil {
		return err
	}
	switch {
	case len(g.missing) > 0:
		return fmt.Errorf("weave's pod is not prepared on %s: see its events and log. %s goes on, and cuts such nodes off until they follow",
			someOf(g.missing), deleteOld)
	case own == nil:
		return fmt.Errorf("this node has no router of Weave Net, so another one has to begin. If none has, run %s", deleteOld)
	}
	if err := g.bequeath(ctx, s, *own); err != nil {
		return err
	}
	if err := g.Cluster.Client.Delete(ctx, oldDaemonSet); err != nil && !client.Is(err, http.StatusNotFound) {
		return fmt.Errorf("all nodes are prepared: run %s (%w)", deleteOld, err)
	}
	return errors.New("all live nodes are prepared, and Weave Net's DaemonSet is being deleted")
}

// reconstruct derives the estate from the members' bridges. Each node gets the addresses from its gateway's on, which is about what it
// had. It returns nil and no error if the cluster has not had Weave Net.
func (g *agreement) reconstruct(ctx context.Context, now time.Time, s settings, self member) (*estate, error) {
	if self.Peer == "" && !g.sawOld && len(s.members()) == 0 {
		if had, err := g.exists(ctx, oldConfigMap, nil); !had || s.Data["range"] != "" {
			return nil, err
		}
	}
	if err := cmp.Or(g.announce(ctx, s, &self), g.census(ctx, now, s, true)); err != nil {
		return nil, err
	}
	if len(g.missing) > 0 && now.Before(g.deadline) {
		return nil, fmt.Errorf("the addresses of %s are unknown until weave's pod runs there; weave waits for a minute at most", someOf(g.missing))
	}
	var e estate
	for _, m := range slices.AppendSeq([]member{self}, maps.Values(s.members())) {
		e.Range = cmp.Or(e.Range, m.Gateway.Masked())
		e.MTU = cmp.Or(e.MTU, m.MTU)
		token := m.Gateway.Addr().String()
		if e.Range.Contains(m.Gateway.Addr()) && !slices.ContainsFunc(e.Ring, func(o api.IPAMEntry) bool { return o.Token == token }) {
			e.Ring = append(e.Ring, api.IPAMEntry{Token: token, Peer: m.Peer, Nickname: m.Node})
		}
	}
	return &e, nil
}

// check returns an error if this node cannot inherit an estate.
func (g *agreement) check(ctx context.Context, s settings, e estate) error {
	chosen := strings.TrimSpace(s.Data["range"])
	if g.Range != nil {
		chosen = *g.Range
	}
	if e.Range.IsValid() && chosen != "" && chosen != e.Range.String() {
		return fmt.Errorf("pods have addresses in %s, not in %s: correct the range in the ConfigMap weave, or --ipalloc-range", e.Range, chosen)
	}
	if e.Range.IsValid() && g.rehearsed != e.Range {
		if err := g.Rehearse(ctx, e.Range); err != nil {
			return err
		}
		g.rehearsed = e.Range
	}
	return nil
}

type object = map[string]any

// announce publishes this pod as a member, or withdraws it if m is nil.
func (g *agreement) announce(ctx context.Context, s settings, m *member) error {
	if was, known := s.members()[g.Name]; m == nil && !known || m != nil && was == *m {
		return nil
	}
	var value any
	if m != nil {
		text, _ := json.Marshal(m) // cannot fail with these types
		value = string(text)
	}
	return g.Cluster.Client.Patch(ctx, g.Map, object{"metadata": object{"annotations": object{memberPrefix + g.Name: value}}}, nil)
}

// bequeath publishes the estate, and the settings that the user has not made. It fails if the ConfigMap has changed since s.
func (g *agreement) bequeath(ctx context.Context, s settings, e estate) error {
	data := object{}
	if e.Range.IsValid() && s.Data["range"] == "" {
		data["range"] = e.Range
	}
	if e.MTU >= config.MinMTU && e.MTU <= config.MaxMTU && e.MTU != config.DefaultMTU && s.Data["mtu"] == "" {
		data["mtu"] = strconv.Itoa(e.MTU)
	}
	text, _ := json.Marshal(e) // cannot fail with these types
	meta := object{"resourceVersion": s.ResourceVersion, "annotations": object{estateKey: string(text)}}
	return g.Cluster.Client.Patch(ctx, g.Map, object{"metadata": meta, "data": data}, nil)
}

// census sets g.missing to the other live nodes without a running member: all of them, or those with a pod of Weave Net. Every node lists
// every node, so a larger cluster counts less often.
func (g *agreement) census(ctx context.Context, now time.Time, s settings, all bool) error {
	if len(g.missing) > 0 && now.Before(g.nextCensus) {
		return nil
	}
	type owner struct{ Kind, Name string }
	type condition struct{ Type, Status string }
	var nodes, pods struct {
		Items []struct {
			Metadata struct {
				Name, DeletionTimestamp string
				OwnerReferences         []owner
			}
			Spec   struct{ NodeName string }
			Status struct {
				Conditions        []condition
				ContainerStatuses []struct{ Started bool }
			}
		}
	}
	c := g.Cluster.Client
	if err := cmp.Or(c.Get(ctx, "/api/v1/nodes", &nodes), c.Get(ctx, "/api/v1/namespaces/kube-system/pods", &pods)); err != nil {
		return err
	}
	members, old, prepared := s.members(), map[string]bool{}, map[string]bool{g.Node: true}
	for _, p := range pods.Items {
		if slices.Contains(p.Metadata.OwnerReferences, owner{"DaemonSet", oldAddon}) {
			old[p.Spec.NodeName] = true
		}
		if is := p.Status.ContainerStatuses; p.Metadata.DeletionTimestamp == "" && len(is) > 0 && is[0].Started {
			prepared[members[p.Metadata.Name].Node] = true
		}
	}
	g.missing, g.nextCensus = nil, now.Add(time.Duration(len(nodes.Items))*100*time.Millisecond)
	for _, n := range nodes.Items {
		if name := n.Metadata.Name; (all || old[name]) && !prepared[name] && !slices.Contains(n.Status.Conditions, condition{"Ready", "Unknown"}) {
			g.missing = append(g.missing, name)
		}
	}
	return nil
}

// exists gets an object. One that the pod may not read counts as missing, because the user may remove those rights.
func (g *agreement) exists(ctx context.Context, path string, into any) (bool, error) {
	switch err := g.Cluster.Client.Get(ctx, path, into); {
	case client.Is(err, http.StatusNotFound), client.Is(err, http.StatusForbidden):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("waiting for the API server: %w", err)
	}
	return true, nil
}

// someOf lists the first few names.
func someOf(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
