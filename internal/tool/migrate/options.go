package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/node/config"
)

// The router's options, by what becomes of them. One that takes a value ends in =.
var (
	// meshOptions are the same in weave. A gateway has only these.
	meshOptions = strings.Fields(`host= conn-limit= no-discovery trusted-subnets= no-fastdp mtu= log-level= no-dns dns-domain=`)
	// hostOptions are the same in weave too.
	hostOptions = strings.Fields(`ipalloc-range= ipalloc-default-subnet= dns-listen-address= dns-ttl= dns-fallback-timeout= http-addr=
		status-addr= plugin plugin-socket= plugin-mesh-socket= proxy H= hostname-from-label= hostname-match= hostname-replacement=
		rewrite-inspect no-default-ipalloc no-rewrite-hosts without-dns no-multicast-route tls tlsverify`)
	// fileOptions name a file in the router's container.
	fileOptions = strings.Fields(`tlscacert= tlscert= tlskey= resolv-conf=`)
	// settledOptions are in the report, or concern only the router's own workings.
	settledOptions = strings.Fields(`name= nickname= port= password= resume ipalloc-init= host-root= docker-bridge= weave-bridge= datapath=
		docker-api= db-prefix= proc-path= min-protocol-version= bufsz= pkt-debug profile= plugin-v2-multicast`)
	// lostOptions have no counterpart.
	lostOptions = strings.Fields(`metrics-addr= no-masq-local token= peer-discovery-url= advertise-address=`)
	// fatalOptions select a mode that cannot be taken over.
	fatalOptions = strings.Fields(`awsvpc no-bridged-fastdp plugin-v2 expect-npc`)
)

// options are the values of the router's options, by name. Only H has more than one.
type options map[string][]string

const startAnew = "run Weave Net's 'reset', then 'weave launch', and restart the containers"

// parseOptions parses the arguments of the router, up to its peers.
func parseOptions(args []string) (options, error) {
	known := slices.Concat(meshOptions, hostOptions, fileOptions, settledOptions, lostOptions, fatalOptions)
	o := options{"proxy": {"false"}, "plugin": {"false"}, "ipalloc-range": {""}} // where weave's defaults differ
	for ; len(args) > 0 && strings.HasPrefix(args[0], "-") && args[0] != "--"; args = args[1:] {
		name, value, joined := strings.Cut(strings.TrimLeft(args[0], "-"), "=")
		switch {
		case slices.Contains(known, name):
			on, _ := strconv.ParseBool(value)
			value = strconv.FormatBool(on || !joined)
		case !slices.Contains(known, name+"="):
			return nil, fmt.Errorf("weave does not know Weave Net's option --%s: launch Weave Net without it, or update it to 2.8 or later", name)
		case !joined && len(args) > 1:
			args = args[1:]
			value = args[0]
		}
		if name != "H" {
			o[name] = nil
		}
		o[name] = append(o[name], value)
	}
	for _, name := range fatalOptions {
		if o.get(name) == "true" {
			return nil, fmt.Errorf("weave cannot take over from a Weave Net with --%s: %s", name, startAnew)
		}
	}
	if bridge := cmp.Or(o.get("weave-bridge"), config.BridgeName); bridge != config.BridgeName {
		return nil, fmt.Errorf("weave cannot take over a bridge that is named %s: %s", bridge, startAnew)
	}
	if mtu, _ := strconv.Atoi(o.get("mtu")); mtu == 0 || mtu > config.MaxMTU {
		delete(o, "mtu")
	}
	if strings.HasPrefix(o.get("resolv-conf"), "/var/run/weave/etc/") { // where the script mounts the host's file
		delete(o, "resolv-conf")
	}
	return o, nil
}

func (o options) get(name string) string { return strings.Join(o[name], ",") }

// among returns the names of the options that are in one of the lists, sorted.
func (o options) among(lists ...[]string) []string {
	all := slices.Concat(lists...)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o)), func(name string) bool { return !slices.Contains(all, name) && !slices.Contains(all, name+"=") })
}

// launchArgs returns the options of `weave launch` for the host of a snapshot.
func (o options) launchArgs(s snapshot, asGateway bool) []string {
	port, lists := s.Router.Port, [][]string{meshOptions, hostOptions, fileOptions}
	more := []string{"--allow-spoof"} // Weave Net allowed it, and routers and virtual addresses depend on it
	if asGateway {
		port, lists = s.gatewayPort(), lists[:1]
		more = []string{"--runtime=none", "--ipalloc-range=", "--http-addr=", "--status-addr="}
		if s.DNS != nil {
			more = append(more, fmt.Sprintf("--dns-listen-address=127.0.0.1:%d", port-1))
		}
	}
	args := []string{"--name=" + s.Router.Name, "--nickname=" + s.Router.NickName, "--port=" + strconv.Itoa(port)}
	for _, name := range o.among(lists...) {
		for _, value := range o[name] {
			switch {
			case name == "H":
				args = append(args, "-H", value)
			case value == "true" && slices.Contains(slices.Concat(lists...), name):
				args = append(args, "--"+name)
			default:
				args = append(args, "--"+name+"="+value)
			}
		}
	}
	return append(args, more...)
}
