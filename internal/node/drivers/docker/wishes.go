package docker

import (
	"context"
	"encoding/json"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// askedPrefix begins the keys of the networks that a client has created on this host and not removed. The name follows it, and the value
	// is the client's labels. The key outlasts the engine's copy, which weave may replace.
	askedPrefix = "engine/asked/"
	// replaceTime is how long the name of a removed copy stays free. Compose changes a network by removing it and creating it again.
	replaceTime = time.Second
)

// asked reports whether a client has created a network on this host, and returns its labels.
func (n *Nets) asked(name string) (labels map[string]string, asked bool) {
	text, asked := n.cfg.Store.Get(askedPrefix + name)
	_ = json.Unmarshal(text, &labels) // without them the catalogue's apply
	return labels, asked
}

// ask records that a client has created a network on this host, unless it has removed it since.
func (n *Nets) ask(net runtime.EngineNetwork) {
	n.cfg.Store.KeepJSON(askedPrefix+net.Name, net.Labels)
	if n.isDeleted(net.ID) {
		n.unask(net.Name)
	}
}

func (n *Nets) unask(name string) { n.cfg.Store.Keep(store.Save{Key: askedPrefix + name}) }

// forget forgets a network that a client has removed from the engine.
func (n *Nets) forget(id string) {
	k, _ := n.lookup(id)
	if k.Name != networks.Default {
		n.freed.Store(k.Name, time.Now())
		time.AfterFunc(replaceTime, n.Poke)
	}
	n.unask(k.Name)
	n.unlink(id)
}

// reportWish tells the catalogue whether this host wants c, of which net is the engine's copy. The caller holds n.syncing.
func (n *Nets) reportWish(ctx context.Context, net runtime.EngineNetwork, c networks.Network) (err error) {
	_, asked := n.asked(net.Name)
	if !asked && !n.createdElsewhere(c) && c.Engine == config.EngineDocker && !c.Dismissed { // no host has removed it, so this one has not
		n.ask(net)
		asked = true
	}
	wanted := c.WantedBy(n.cfg.Self, config.EngineDocker)
	wants := asked || c.Use[n.cfg.Self] > 0
	if !wants && (wanted || n.first) {
		wants, err = n.cfg.Engine.NetworkUsed(ctx, net.Name) // a container that has never run knows only the name
	}
	if err != nil || wants == wanted || n.isDeleted(net.ID) {
		return err
	}
	return n.cfg.Catalogue.Want(ctx, c.ID, wants)
}

// awaitsRemovals reports whether the removal of a container may end a wish of this host.
func (n *Nets) awaitsRemovals() bool {
	for _, c := range n.cfg.Catalogue.List() {
		if _, asked := n.asked(c.Name); !asked && c.WantedBy(n.cfg.Self, config.EngineDocker) {
			return true
		}
	}
	return false
}
