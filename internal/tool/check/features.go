package check

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/runtime/netlink"
)

// A feature is something of the kernel that a daemon of root uses.
type feature struct {
	topic   string
	probe   func(*netlink.Scratch) error
	without string // what follows if the probe fails, or the remedy
}

// The features, in the order of their findings.
var (
	// deviceTypes have the names of their modules as topics. Only VXLAN is optional.
	deviceTypes = []feature{
		{topic: "bridge", probe: (*netlink.Scratch).Bridge},
		{topic: "veth", probe: (*netlink.Scratch).Veth},
		{topic: "vxlan", probe: (*netlink.Scratch).VXLAN},
	}
	features = []feature{
		{"kernel", (*netlink.Scratch).Queries, "Until that is fixed, create containers with the options that 'weave dns-args' prints"},
		{"interfaces", (*netlink.Scratch).Attach, allModules},
		{"guard", (*netlink.Scratch).Guard, "Containers can forge addresses until the kernel has nf_tables for bridges"},
		{"bridge filter", (*netlink.Scratch).Policies, "This host enforces no policy until the kernel has nf_tables for bridges. " +
			"Under one its containers get no traffic, unless you launch with --allow-unenforced-policy"},
		{"bridge filter", (*netlink.Scratch).PolicyFallbacks, "Policies are enforced all the same"},
		{"flow counts", (*netlink.Scratch).Flows, "'weave flows' misses the traffic of this host's containers"},
		{"NAT", (*netlink.Scratch).NAT, "'weave expose' and services need nf_tables with the modules nft_nat, nft_masq and nft_numgen"},
		{"names on docker0", (*netlink.Scratch).DockerNames, "'--dns $(weave docker-bridge-ip)' needs the modules nft_socket and nft_fib_ipv4"},
		{"way out", (*netlink.Scratch).Outlet, "Published ports reach a server at its container's own address only with the modules nft_socket and nft_reject_inet"},
		{"outside", (*netlink.Scratch).Fence, "Containers with weave.allow-out, or under a policy's rules for outside addresses, are refused until the kernel has nft_ct"},
		{"flow cache", (*netlink.Scratch).FlowCache, "All frames cross the bridge, which is slower"},
	}
	// path is the kernel path. The features below count only if it opens.
	path      = feature{pathTopic, (*netlink.Scratch).KernelPath, "All traffic goes through user space"}
	pathRules = feature{"kernel path's rules", (*netlink.Scratch).PathRules, "Upgrade the kernel, or launch with --no-fastdp"}
	// encryptions have their names as topics. A daemon prefers the first.
	encryptions = []feature{
		{topic: "IPsec", probe: (*netlink.Scratch).IPsec},
		{topic: "WireGuard", probe: (*netlink.Scratch).WireGuard},
	}
	// ipsecRules counts only if IPsec works.
	ipsecRules = feature{"kernel path's rules", (*netlink.Scratch).IPsecRules, "Nothing drops clear text if another program removes the IPsec policies"}
)

const (
	pathTopic  = "kernel path"
	allModules = "Install the package with all modules of the kernel"
)

// lacks returns a warning for each of the features whose probe fails.
func lacks(s *netlink.Scratch, list ...feature) (found []Finding) {
	for _, f := range list {
		if err := f.probe(s); err != nil {
			found = append(found, Finding{Warning, f.topic, oneLine(err) + ". " + f.without})
		}
	}
	return found
}

// devices returns one finding about the deviceTypes.
func devices(s *netlink.Scratch) []Finding {
	const topic = "kernel"
	var missing []string
	for _, f := range lacks(s, deviceTypes...) {
		missing = append(missing, f.Topic)
	}
	if len(missing) == 0 {
		return fine(topic, "bridges, veth pairs and VXLAN work")
	}
	text := fmt.Sprintf("cannot create interfaces of type %s: modprobe %[1]s, or install the package with all modules", strings.Join(missing, " "))
	if slices.Equal(missing, []string{"vxlan"}) {
		return warning(topic, text+". Until then traffic goes through user space")
	}
	return problem(topic, text)
}

// kernelPath says whether the kernel path opens, what encrypts it, and which of its rules are missing.
func kernelPath(s *netlink.Scratch) []Finding {
	if found := lacks(s, path); found != nil {
		return found
	}
	rules := lacks(s, pathRules)
	var reasons []string
	for i, f := range encryptions {
		if err := f.probe(s); err != nil {
			reasons = append(reasons, oneLine(err))
			continue
		}
		if i == 0 {
			rules = append(rules, lacks(s, ipsecRules)...)
		}
		return append(fine(pathTopic, f.topic+" encrypts it"), rules...)
	}
	return append(warning(pathTopic, "encrypted traffic goes through user space: "+strings.Join(reasons, "; ")+". It then stops while the daemon is down: load one of them"), rules...)
}
