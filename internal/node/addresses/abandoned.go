package addresses

import "weave.example/weave/internal/store"

// abandonedPrefix begins the keys of abandoned networks in the state file. The catalogue's ID follows it.
const abandonedPrefix = "abandoned/network/"

// Abandon records that this host's engines must not create a network again once it has left the catalogue.
func Abandon(st *store.Store, id string) error { return st.Put(abandonedPrefix+id, []byte("true")) }

// Abandoned reports whether Abandon was called for a network.
func Abandoned(st *store.Store, id string) bool {
	_, is := st.Get(abandonedPrefix + id)
	return is
}

// AbandonedFault explains why no container starts in an engine's copy of an abandoned network.
func AbandonedFault(engine, name string) string {
	return "this host gave up its network " + name + " when it joined other hosts; remove the network and its containers, " +
		"as '" + engine + " compose down' does"
}
