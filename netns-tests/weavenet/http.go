package weavenet

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// An object is a JSON object.
type object = map[string]any

// A handler returns text, a value to send as JSON, or nil for no content.
type handler func(*http.Request) (any, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	reply, err := h(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	switch reply.(type) {
	case nil:
		w.WriteHeader(http.StatusNoContent)
	case string, netip.Prefix:
		fmt.Fprint(w, reply)
	default:
		w.Header().Set("Content-Type", "application/json")
		warn(json.NewEncoder(w).Encode(reply))
	}
}

// onlyJSON returns a handler for requests that ask for JSON.
func onlyJSON(reply func() any) handler {
	return func(r *http.Request) (any, error) {
		if r.Header.Get("Accept") != "application/json" {
			return nil, errors.New("this route needs Accept: application/json")
		}
		return reply(), nil
	}
}

// withPrefix returns a handler that passes on the path's owner, and its prefix or else the default subnet.
func (d *daemon) withPrefix(f func(owner string, p netip.Prefix) (any, error)) handler {
	return func(r *http.Request) (_ any, err error) {
		p := d.subnet
		if addr := r.PathValue("addr"); addr != "" {
			if p, err = netip.ParsePrefix(addr + "/" + r.PathValue("bits")); err != nil {
				return nil, err
			}
		}
		return f(r.PathValue("owner"), p)
	}
}

func (d *daemon) routes() http.Handler {
	mux := http.NewServeMux()
	handle := func(h handler, patterns ...string) {
		for _, p := range patterns {
			mux.Handle(p, h)
		}
	}
	handle(onlyJSON(d.report), "GET /report")
	handle(func(*http.Request) (any, error) { return "Version: " + Version + "\n", nil }, "GET /status")
	handle(func(*http.Request) (any, error) { d.awaitRing(); return "", nil }, "GET /ring")
	handle(func(*http.Request) (any, error) { return d.allocations(), nil }, "GET /ip")
	handle(d.withPrefix(func(owner string, p netip.Prefix) (any, error) {
		return strings.Trim(fmt.Sprint(d.lookup(owner, p)), "[]"), nil
	}), "GET /ip/{owner}", "GET /ip/{owner}/{addr}/{bits}")
	handle(func(r *http.Request) (any, error) {
		return d.withPrefix(func(owner string, p netip.Prefix) (any, error) { return d.allocate(r.Context(), owner, p) })(r)
	}, "POST /ip/{owner}", "POST /ip/{owner}/{addr}/{bits}")
	handle(d.withPrefix(func(owner string, p netip.Prefix) (any, error) { return nil, d.claim(owner, p) }), "PUT /ip/{owner}/{addr}/{bits}")
	handle(func(r *http.Request) (any, error) {
		d.release(r.PathValue("owner"), r.PathValue("addr"))
		return nil, nil
	}, "DELETE /ip/{owner}", "DELETE /ip/{owner}/{addr}")
	handle(d.withPrefix(func(_ string, p netip.Prefix) (any, error) { return nil, d.expose(p) }), "POST /expose/{addr}/{bits}")
	handle(func(r *http.Request) (any, error) {
		c, err := d.inspect(r.PathValue("container"))
		if err != nil {
			return nil, err
		}
		return nil, d.attach(c)
	}, "POST /attach/{container}")
	if d.noDNS {
		return mux
	}
	handle(onlyJSON(d.nameTable), "GET /name")
	handle(func(r *http.Request) (any, error) {
		addr, err := netip.ParseAddr(r.PathValue("addr"))
		if err != nil || !addr.Is4() {
			return nil, errors.New("not an IPv4 address")
		}
		d.addName(r.PathValue("owner"), addr, r.FormValue("fqdn"))
		return nil, nil
	}, "PUT /name/{owner}/{addr}")
	handle(func(r *http.Request) (any, error) {
		d.deleteNames(r.PathValue("owner"), r.PathValue("addr"), r.FormValue("fqdn"))
		return nil, nil
	}, "DELETE /name", "DELETE /name/{owner}", "DELETE /name/{owner}/{addr}")
	return mux
}

func (d *daemon) allocations() any {
	d.mu.Lock()
	defer d.mu.Unlock()
	var all []object
	for owner, addrs := range d.Owned {
		all = append(all, object{"containerid": owner, "addrs": slices.Clone(addrs)})
	}
	return object{"owned": all}
}

// nameTable returns the reply to GET /name. Unlike the report it gives origins as numbers.
func (d *daemon) nameTable() any {
	var all []object
	for _, e := range d.allNames() {
		all = append(all, object{
			"ContainerID": e.ContainerID, "Origin": nameNumber(e.Origin),
			"Addr": e.Address, "Hostname": e.Hostname, "Version": e.Version, "Tombstone": e.Tombstone,
		})
	}
	return all
}

func (d *daemon) report() any {
	r := object{"Version": Version}
	if !d.noDNS {
		r["DNS"] = object{"Domain": d.domain, "Upstream": d.upstream(), "Address": d.dnsAddr, "TTL": 1, "Entries": d.allNames()}
	}
	if d.proxy {
		r["Proxy"] = object{"Addresses": []string{d.proxySocket}}
	}
	if d.plugin {
		r["Plugin"] = object{"DriverName": "weave", "MeshDriverName": meshDriver, "Config": object{
			"Socket": globalSocket, "MeshSocket": meshSocket, "Enable": true, "EnableV2": false, "DNS": !d.noDNS, "DefaultSubnet": d.subnet,
		}}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	r["Ready"], r["Router"], r["IPAM"] = d.ready, d.routerReport(), d.ringReport()
	return r
}

func (d *daemon) routerReport() object {
	var connections []object
	for _, l := range d.live() {
		info, attrs := fmt.Sprintf("sleeve %s(%s)", l.Name, l.NickName), object{"mtu": sleeveMTU, "name": "sleeve"}
		if d.password != "" {
			info, attrs["encrypted"] = "encrypted   "+info, true
		}
		connections = append(connections, object{"Address": l.remote, "Outbound": l.outbound, "State": "established", "Info": info, "Attrs": attrs})
	}
	for _, t := range d.targets {
		if !slices.ContainsFunc(d.live(), func(l *link) bool { return l.remote.Addr().String() == t }) {
			connections = append(connections, object{"Address": fmt.Sprint(t, ":", d.port), "Outbound": true, "State": "failed", "Info": "no peer"})
		}
	}
	return object{
		"Protocol": "weave", "ProtocolMinVersion": 1, "ProtocolMaxVersion": 2, "Encryption": d.password != "", "PeerDiscovery": true,
		"Name": d.Self.Name, "NickName": d.nickname, "Port": d.port, "Peers": d.peers(), "Connections": connections,
		"Targets": d.targets, "TrustedSubnets": []string{}, "Interface": pcapName + " (via pcap)", "OverlayDiagnostics": object{"sleeve": nil},
	}
}

func (d *daemon) ringReport() object {
	var entries []object
	for i, m := range d.Ring {
		entries = append(entries, object{
			"Token": address(m.Token), "Size": d.end(i) - m.Token, "Peer": m.Name, "Nickname": m.NickName, "Version": 1,
			"IsKnownPeer": slices.ContainsFunc(d.peers(), func(p peer) bool { return p.Name == m.Name }),
		})
	}
	return object{"Range": d.universe, "RangeNumIPs": size(d.universe), "ActiveIPs": len(d.Owned), "DefaultSubnet": d.subnet, "Entries": entries}
}
