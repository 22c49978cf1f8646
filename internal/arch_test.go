// Package internal holds no code; its test enforces the import rules of ARCHITECTURE.md.
package internal

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

// A rule lists what a package may import from this module, and whether it is a core.
type rule struct {
	pure   bool
	knows  []string // exceptions from bannedInCores
	may    []string // packages of this module
	tests  []string // packages that only its tests may import
	reason string   // why other imports are banned
}

const (
	coreReason = "a core decides from its arguments alone, so that it can be simulated, replayed and fuzzed"
	edgeReason = "an edge knows the core in its own folder; only the daemon connects the parts"
)

// engineSuite lists the imports of the test that all engines share.
var engineSuite = []string{"netns-tests/lab", "runtime", "runtime/docker", "runtime/podman", "runtime/enginetest"}

// rules has a row for every package. A package without one fails the test.
var rules = map[string]rule{
	"stack":                        {pure: true, reason: coreReason},
	"stack/tally":                  {pure: true, reason: coreReason},
	"stack/filter":                 {pure: true, may: []string{"stack/tally"}, reason: coreReason},
	"stack/gateway":                {pure: true, may: []string{"stack", "peer/wire"}, reason: coreReason},
	"peer/clients":                 {pure: true, may: []string{"peer/gossip", "peer"}, reason: coreReason + "; of peers it knows the name"},
	"stack/faults":                 {pure: true, reason: coreReason},
	"stack/host":                   {may: []string{"stack"}, reason: edgeReason},
	"peer/wire":                    {pure: true, reason: coreReason},
	"peer/session":                 {pure: true, may: []string{"peer/wire", "peer/session/gcm"}, reason: coreReason},
	"peer/session/gcm":             {pure: true, reason: coreReason},
	"peer":                         {pure: true, may: []string{"peer/wire"}, reason: coreReason},
	"ipam":                         {pure: true, may: []string{"peer"}, reason: coreReason + "; of peers it knows the name"},
	"peer/gossip":                  {pure: true, may: []string{"peer"}, reason: coreReason + "; of peers it knows the name"},
	"dns":                          {pure: true, may: []string{"peer/gossip", "peer"}, reason: coreReason + "; of peers it knows the name"},
	"dns/single":                   {pure: true, may: []string{"peer/gossip", "peer"}, reason: coreReason + "; of peers it knows the name"},
	"dns/server":                   {may: []string{"internal/util/resolvconf", "dns", "internal/util/fair", "internal/util/textfile"}, reason: edgeReason},
	"stack/policy":                 {pure: true, may: []string{"peer/gossip", "peer"}, reason: coreReason + "; of peers it knows the name"},
	"runtime/networks":             {pure: true, may: []string{"peer/gossip", "peer", "runtime"}, reason: coreReason + "; of peers it knows the name, and of engines the options"},
	"runtime/kubernetes":           {pure: true, reason: coreReason},
	"runtime/kubernetes/netpolicy": {pure: true, may: []string{"runtime/kubernetes", "stack/filter"}, tests: []string{"runtime/kubernetes/netpolicy/policytest"}, reason: coreReason + "; it says what one means in terms of the other"},
	"runtime/kubernetes/client":    {may: []string{"runtime/kubernetes", "internal/util/textfile"}, tests: []string{"runtime/kubernetes/fakeapi"}, reason: edgeReason},
	"runtime/kubernetes/fakeapi":   {reason: "a fake API server is independent of its clients"},
	"runtime":                      {pure: true, knows: []string{"context"}, may: []string{"internal/util/resolvconf"}, reason: coreReason + "; context stands in the signatures of Engine"},
	"runtime/docker":               {may: []string{"runtime", "runtime/enginelist", "internal/util/textfile"}, tests: []string{"runtime/enginetest"}, reason: edgeReason},
	"runtime/podman":               {may: []string{"internal/util/peercred", "runtime", "runtime/enginelist", "internal/util/textfile"}, tests: []string{"runtime/enginetest"}, reason: edgeReason},
	"runtime/enginelist":           {may: []string{"runtime"}, reason: "what edges to engines have in common"},
	"runtime/proxy":                {may: []string{"internal/util/resolvconf", "runtime", "internal/util/textfile"}, tests: []string{"internal/testing/nstest"}, reason: edgeReason},
	"runtime/plugin":               {may: []string{"internal/util/peercred", "runtime"}, tests: []string{"internal/testing/nstest", "netns-tests/lab"}, reason: edgeReason},
	"runtime/discovery":            {may: []string{"runtime"}, reason: edgeReason},
	"runtime/cni":                  {reason: edgeReason},
	"runtime/process":              {may: []string{"runtime"}, reason: edgeReason},
	"runtime/hostsfile":            {may: []string{"internal/util/resolvconf", "internal/util/textfile", "runtime"}, reason: edgeReason},
	"runtime/shim":                 {may: []string{"runtime"}, reason: edgeReason},
	"runtime/rootless":             {may: []string{"runtime"}, reason: edgeReason},
	"runtime/sandbox":              {may: []string{"internal/util/thread"}, reason: edgeReason},
	"runtime/enginetest":           {may: []string{"runtime"}, reason: "the tests that every engine passes"},
	"tun":                          {tests: []string{"stack"}, may: []string{"internal/util/thread"}, reason: edgeReason},
	"tun/tuntest":                  {may: []string{"tun"}, reason: edgeReason},
	"peer/link":                    {may: []string{"peer/wire"}, reason: edgeReason},
	"peer/control":                 {may: []string{"peer", "peer/wire", "internal/util/ticker"}, reason: edgeReason},
	"runtime/netlink":              {may: []string{"internal/util/thread", "runtime", "stack/tally", "runtime/netlink/netns", "runtime/netlink/firewall", "runtime/netlink/fastdp", "runtime/netlink/flowcache", "runtime/netlink/queries", "runtime/netlink/nft"}, reason: edgeReason, tests: []string{"internal/testing/nstest", "runtime/netlink/nft", "runtime/encryption", "runtime/encryption/wireguard"}},
	"runtime/netlink/netns":        {may: []string{"internal/util/thread", "runtime", "internal/util/ticker"}, reason: edgeReason + "; it is a part of runtime/netlink"},
	"runtime/netlink/nft":          {may: []string{"runtime/netlink/netns"}, tests: []string{"internal/testing/nstest"}, reason: edgeReason + "; it is a part of runtime/netlink"},
	"runtime/netlink/queries":      {may: []string{"runtime/netlink/netns", "runtime/netlink/nft"}, tests: []string{"internal/testing/nstest"}, reason: edgeReason + "; it is a part of runtime/netlink"},
	"runtime/netlink/firewall":     {may: []string{"internal/util/thread", "runtime", "stack/tally", "internal/util/xtables", "runtime/netlink/netns", "runtime/netlink/nft", "runtime/netlink/fastdp", "runtime/netlink/queries"}, tests: []string{"internal/testing/nstest"}, reason: edgeReason + "; it is a part of runtime/netlink"},
	"runtime/netlink/fastdp":       {may: []string{"runtime", "runtime/netlink/netns", "runtime/netlink/nft", "runtime/encryption", "runtime/encryption/xfrm", "runtime/encryption/wireguard"}, reason: edgeReason + "; it is a part of runtime/netlink"},
	"runtime/netlink/flowcache":    {may: []string{"runtime", "stack/tally", "runtime/netlink/netns"}, reason: edgeReason + "; it is a part of runtime/netlink"},
	"runtime/encryption":           {pure: true, reason: coreReason},
	"runtime/encryption/xfrm":      {may: []string{"runtime/encryption", "runtime/netlink/netns", "runtime/netlink/nft"}, tests: []string{"internal/testing/nstest"}, reason: edgeReason},
	"runtime/encryption/wireguard": {may: []string{"runtime/encryption", "runtime/netlink/netns"}, reason: edgeReason},
	"runtime/encryption/manager":   {may: []string{"runtime/encryption", "peer", "peer/session"}, reason: "it turns the keys of sessions into plans, and reaches the kernel through interfaces"},
	"internal/api":                 {pure: true, knows: []string{"context"}, reason: "it declares operations and their types; every part may import it"},
	"internal/view/render":         {pure: true, knows: []string{"context"}, may: []string{"internal/api"}, reason: "text is made from replies alone"},
	"internal/api/wire":            {may: []string{"internal/api"}, reason: "it is what the server and the client share"},
	"internal/api/client":          {may: []string{"internal/util/peercred", "internal/api", "internal/api/wire"}, reason: "a client knows the daemon by its operations"},
	"internal/api/left":            {may: []string{"internal/api", "runtime"}, reason: "plugins, hooks and the daemon share only its files"},
	"internal/api/server": {
		may:    []string{"internal/util/peercred", "internal/api", "internal/api/wire", "internal/view/render", "internal/view/ui", "internal/util/diskfault", "internal/util/fair", "internal/util/ticker"},
		tests:  []string{"internal/api/client", "internal/testing/nstest"},
		reason: "the server knows the parts by their handlers",
	},
	"internal/view/ui":            {tests: []string{"internal/api/server", "internal/api", "netns-tests/browser"}, reason: "the page knows the daemon only by its survey"},
	"netns-tests/browser":         {may: []string{"internal/testing/skip"}, reason: "a browser knows nothing of weave"},
	"internal/store":              {may: []string{"internal/util/diskfault", "internal/util/fileutil", "internal/store/upgrade"}, reason: edgeReason},
	"internal/store/upgrade":      {pure: true, reason: "a migration is a function of the stored values, and must not change with the packages that read them"},
	"internal/util/diskfault":     {reason: "disk errors are independent of the stored data"},
	"internal/util/fair":          {may: []string{"internal/util/peercred"}, reason: "sharing connections is independent of their protocol"},
	"internal/util/resident":      {reason: "releasing memory is independent of the program"},
	"internal/pcap/pcapfilter":    {pure: true, reason: "a filter is independent of where it runs"},
	"internal/pcap/pcapng":        {pure: true, reason: "a file format is independent of its writers"},
	"internal/util/textfile":      {reason: "text encodings are independent of file formats"},
	"internal/util/resolvconf":    {pure: true, reason: "a file format is independent of its readers"},
	"internal/util/thread":        {reason: "entering a namespace is independent of the work there"},
	"internal/util/peercred":      {reason: "a socket's credentials are independent of its protocol"},
	"internal/util/proc":          {reason: "every package but a core may import it"},
	"internal/util/failure":       {reason: "every package with a logger may import it"},
	"internal/util/spelling":      {pure: true, reason: "every package may import it"},
	"internal/platform/swarm":     {may: []string{"internal/util/thread", "runtime/plugin"}, reason: "the managed plugin passes on what it is asked; daemon and engine are given to it"},
	"internal/testing/sim":        {may: []string{"peer", "peer/wire", "peer/session"}, reason: "the simulation drives cores only"},
	"internal/testing/sim/report": {may: []string{"internal/testing/sim", "peer"}, reason: "it measures the simulation only"},
	"runtime/netavark":            {may: []string{"runtime"}, reason: edgeReason},
	"internal/testing/nstest":     {may: []string{"internal/testing/skip"}, reason: "test helpers are independent of the code under test"},
	"internal/testing/area":       {may: []string{"internal/testing/skip"}, reason: "every test may import it"},
	"internal/testing/skip":       {reason: "every test may import it"},
	"internal/util/ticker":        {reason: "timers are independent of their users"},
	"internal/node/config": {
		may:    []string{"dns", "ipam", "peer", "runtime", "runtime/docker", "runtime/podman", "runtime/proxy", "runtime/netlink", "stack/filter", "runtime/kubernetes/client", "internal/util/textfile"},
		reason: "configuration is data of the parts that it is for",
	},
	"internal/node/dataplane/datapath": {
		may: []string{
			"internal/util/queue", "peer", "peer/wire", "peer/session", "peer/link", "stack", "stack/filter", "stack/gateway", "stack/tally", "runtime", "runtime/netlink", "runtime/netlink/fastdp",
		},
		reason: "frames are moved by what package dataplane publishes",
	},
	"internal/node/cluster/calls/callstest": {may: []string{"internal/node/cluster/calls", "peer"}, reason: "it stands in for the mesh"},
	"internal/node/cluster/calls":           {may: []string{"internal/api", "internal/util/queue", "peer"}, tests: []string{"internal/node/cluster/calls", "internal/node/cluster/calls/callstest"}, reason: "calls are independent of their methods"},
	"internal/util/queue":                   {reason: "queues are independent of their contents"},
	"internal/node/join/compare":            {pure: true, may: []string{"dns/single", "internal/api", "peer", "peer/clients", "runtime/networks"}, reason: coreReason},
	"internal/node/observe/trace": {
		may: []string{
			"dns", "internal/api", "internal/directory", "internal/node/cluster/calls", "internal/node/wiring/ports", "internal/node/observe/trace/diagnosis",
			"internal/util/resolvconf", "peer", "runtime", "runtime/netlink", "runtime/process", "stack/filter",
		},
		reason: "a trace looks at containers through their ports, and changes nothing",
	},
	"internal/node/observe/trace/diagnosis": {pure: true, may: []string{"internal/api", "internal/tool/suggest", "stack/filter"}, tests: []string{"internal/view/render"}, reason: coreReason},
	"internal/node/cluster/coreloop": {
		may:    []string{"internal/util/queue", "internal/node/cluster", "internal/store", "peer"},
		reason: "it drives any core alike",
	},
	"internal/node/addresses/members": {
		may:    []string{"internal/api", "internal/directory", "peer", "runtime", "runtime/networks", "stack/filter", "stack/policy"},
		reason: "who is in the network is independent of what the policy allows",
	},
	"internal/node/observe/flows": {
		may: []string{
			"internal/api", "internal/directory", "internal/node/addresses/members", "internal/util/queue", "peer", "runtime", "stack/filter",
			"stack/tally",
		},
		reason: "flows are counts with names, wherever the packets are counted",
	},
	"internal/tool/suggest": {pure: true, may: []string{"internal/api", "internal/view/render", "stack/filter", "stack/tally"}, tests: []string{"internal/node/observe/flows"}, reason: "a policy follows from flows and their ends alone"},
	"internal/directory":    {pure: true, may: []string{"dns/single", "internal/api"}, reason: coreReason + "; it knows hosts and containers by their descriptions"},
	"internal/node/drivers/docker": {
		may: []string{
			"internal/api", "internal/api/server", "internal/node/addresses", "internal/node/attach", "internal/node/config",
			"internal/node/inventory", "internal/node/names", "internal/node/wiring/ports", "internal/util/queue",
			"internal/store", "peer", "runtime", "runtime/docker", "runtime/netlink", "runtime/networks", "runtime/plugin",
			"runtime/hostsfile", "runtime/proxy", "runtime/shim",
		},
		tests:  []string{"internal/node/addresses/subnetstest", "ipam"},
		reason: "only this part knows the peculiarities of Docker; it knows nothing of policies, clients and the data plane",
	},
	"internal/platform/kubernetes/cniplugin": {
		may:    []string{"internal/api/client", "internal/api/left", "internal/api", "runtime/cni", "runtime/netlink"},
		reason: "it runs for a container's runtime, beside the daemon",
	},
	"runtime/kubernetes/netpolicy/policytest": {
		may:    []string{"runtime/kubernetes"},
		reason: "test cases are independent of their implementations",
	},
	"internal/node/observe/capture": {
		may: []string{
			"internal/api", "internal/directory", "internal/node/wiring/ports", "internal/util/queue", "internal/pcap/pcapfilter", "peer", "runtime",
			"runtime/netlink", "runtime/netlink/netns",
		},
		reason: "a capture watches containers' interfaces, and never the data path; calls and the survey are given to it",
	},
	"internal/node/policies/workloads": {pure: true, may: []string{"internal/api", "runtime/kubernetes"}, reason: coreReason},
	"internal/tool/lab": {
		may:    []string{"internal/util/fileutil", "internal/util/peercred", "internal/util/thread", "stack/faults", "stack/host", "tun", "runtime/sandbox", "runtime/netlink/netns", "runtime/netlink/nft"},
		reason: "a lab needs no daemon; its hosts run the program as a user would",
	},
	"internal/tool/run": {
		may:    []string{"internal/util/thread", "stack/host", "tun", "runtime/sandbox", "runtime/netlink/netns"},
		reason: "it runs beside the daemon; its caller attaches the namespace",
	},
	"internal/tool/top": {may: []string{"internal/view/render", "internal/api"}, reason: "it turns surveys and keys into lines; the command line owns the terminal"},
	"internal/tool/check": {
		may:    []string{"internal/util/resolvconf", "internal/node/config", "internal/util/textfile", "peer", "peer/control", "peer/wire", "runtime/netlink", "runtime/netlink/nft", "runtime/sandbox", "runtime/netlink/fastdp", "runtime/netlink/firewall", "runtime/netlink/netns", "internal/api", "internal/util/fileutil"},
		reason: "it looks at the host as a new daemon finds it, and knows a running one only by its report",
	},
	"internal/node/wiring/keeper": {
		may: []string{
			"dns/server", "internal/util/fileutil", "internal/util/peercred", "internal/util/resident", "internal/util/ticker", "runtime",
			"runtime/netlink/fastdp", "runtime/netlink/firewall", "runtime/netlink/netns", "runtime/netlink/queries",
		},
		reason: "it keeps files, and knows neither containers nor keys",
	},
	"internal/platform/podman/hook": {
		may:    []string{"runtime/hostsfile", "internal/api", "internal/util/textfile", "runtime"},
		reason: "it runs in an engine's hook, beside the daemon",
	},
	"internal/platform/podman/plugin": {
		may:    []string{"internal/util/thread", "internal/api/client", "internal/api/left", "internal/api", "runtime", "runtime/netavark", "runtime/netlink"},
		reason: "it runs when Podman sets up a network, beside the daemon",
	},
	"internal/node/drivers/podman": {
		may: []string{
			"internal/api", "internal/node/config", "internal/node/drivers", "internal/node/names", "internal/node/addresses",
			"internal/node/wiring/ports", "internal/node/inventory", "internal/platform/podman/hook",
			"internal/store", "peer", "runtime", "runtime/netavark", "runtime/networks", "runtime/podman",
		},
		tests:  []string{"internal/node/nodetest"},
		reason: "only this part knows the peculiarities of Podman; it knows nothing of policies, clients and the data plane",
	},
	"internal/node/nodetest": {
		may: []string{
			"internal/node/config", "internal/node/inventory", "internal/node/cluster", "internal/node/names", "internal/node/wiring/ports",
			"internal/store", "peer", "runtime", "runtime/netlink", "runtime/networks",
		},
		reason: "it stands in for the kernel and the engines",
	},
	"internal/node/wiring/rootless": {
		may: []string{
			"internal/node/dataplane/datapath", "internal/node/wiring/keeper", "runtime", "runtime/netlink", "runtime/rootless", "stack", "stack/filter", "stack/host", "tun",
		},
		reason: "it creates interfaces; its callers allocate addresses",
	},
	"internal/node/wiring/ports": {
		may: []string{
			"internal/api", "internal/node/dataplane/datapath", "internal/store", "peer/wire", "runtime", "runtime/netlink", "runtime/networks",
			"stack", "tun",
		},
		tests:  []string{"internal/node/nodetest"},
		reason: "its callers assign network numbers and addresses",
	},
	"internal/node/addresses/subnetstest": {may: []string{"internal/api", "ipam"}, reason: "it stands in for the allocator"},
	"internal/node/access/clients": {
		may: []string{
			"internal/node/addresses", "internal/node/cluster/coreloop", "internal/node/dataplane/datapath", "internal/node/cluster", "internal/node/names", "internal/util/queue",
			"internal/api", "internal/store", "dns", "ipam", "peer", "peer/clients", "peer/session", "peer/wire", "runtime", "runtime/netlink", "runtime/networks",
			"stack", "stack/gateway", "stack/host", "tun",
		},
		tests:  []string{"internal/node/config", "internal/node/dataplane"},
		reason: "clients are stations of the Ethernet, and know nothing of containers and policies",
	},
	"internal/node/part":    {may: []string{"internal/api", "internal/node/config", "internal/store", "peer"}, reason: "it is what all folders share"},
	"internal/node":         {may: []string{"*"}, reason: "it opens the folders"},
	"internal/tool/migrate": {may: []string{"*"}, reason: "it imports internal/node, so only cmd/weave and its cli can import it"},
	"cmd/weave": {
		may: []string{
			"cmd/weave/cli", "internal/launch", "internal/platform/podman", "internal/platform/kubernetes", "internal/view/console", "internal/tool/lab", "internal/tool/run", "internal/tool/migrate",
			"internal/node", "internal/node/config", "internal/node/wiring/keeper", "internal/node/wiring/rootless", "runtime/shim",
		},
		tests:  []string{"internal/api/client", "internal/api/server", "internal/node/observe", "cmd/weave/cli/clitest", "internal/api", "internal/tool/check", "internal/util/fileutil", "runtime/sandbox"},
		reason: "it only chooses the program",
	},
	"cmd/weave/cli": {
		may: []string{
			"internal/directory", "internal/util/resolvconf", "internal/api/client", "internal/view/render", "internal/api", "internal/launch", "internal/platform/podman", "internal/platform/kubernetes", "internal/platform/swarm", "internal/tool/check", "internal/tool/lab", "internal/tool/run", "internal/tool/suggest", "internal/tool/top",
			"internal/view/console", "internal/util/fileutil", "internal/util/textfile", "internal/pcap/pcapng", "internal/tool/migrate",
			"internal/node", "internal/node/config", "runtime/docker", "runtime/kubernetes/client", "runtime/networks", "runtime/sandbox",
		},
		tests:  []string{"cmd/weave/cli/clitest", "internal/view/console/consoletest"},
		reason: "a verb reads its options and makes one call: to the daemon, or to the package that does its work",
	},
	"cmd/weave/cli/clitest": {may: []string{"internal/api/server", "internal/api"}, reason: "a fake daemon has only an API"},
	"internal/launch": {
		may: []string{
			"internal/node/drivers/docker", "internal/util/peercred", "internal/api/client", "internal/api", "internal/node", "internal/node/config", "internal/view/console", "internal/util/fileutil",
			"internal/util/diskfault", "internal/view/render", "internal/util/resident", "internal/util/ticker", "runtime/discovery", "runtime/sandbox", "runtime/shim", "packaging",
		},
		tests:  []string{"internal/view/console/consoletest"},
		reason: "it runs the node as a whole; options and Podman are given to it",
	},
	"internal/platform/podman": {
		may: []string{
			"internal/api/client", "internal/platform/podman/hook", "internal/platform/podman/plugin", "internal/api", "internal/launch", "internal/node/config",
			"internal/view/console", "internal/util/fileutil", "internal/util/ticker", "runtime", "runtime/sandbox", "stack/filter",
			"internal/api/left", "runtime/netlink",
		},
		reason: "it finds the daemon by its directories, and knows it only by its API",
	},
	"internal/view/console":             {may: []string{"internal/view/render", "runtime/sandbox"}, tests: []string{"internal/view/console/consoletest"}, reason: "output is independent of the command that makes it"},
	"internal/view/console/consoletest": {reason: "test helpers are independent of the code under test"},
	"internal/util/fileutil":            {reason: "file operations are independent of the files' contents"},
	"internal/util/wait":                {reason: "every package but a core may import it"},
	"internal":                          {},
	"netns-tests":                       {may: append([]string{"netns-tests/browser", "netns-tests/weavenet", "runtime/kubernetes", "runtime/kubernetes/fakeapi", "runtime/kubernetes/netpolicy/policytest"}, engineSuite...), reason: "tests use the built binary as a user does; engines' edges are tested on the lab's engines"},
	"netns-tests/lab":                   {reason: "the harness must build hosts without the code it tests"},
	"netns-tests/weavenet":              {reason: "the stand-in for Weave Net knows nothing of weave"},
	"netns-tests/weavenet/weaver":       {may: []string{"netns-tests/weavenet"}, reason: "it only runs the stand-in"},
	"netns-tests/demo":                  {may: []string{"netns-tests/lab"}, reason: "the demo uses the built binary as a user does"},
	"netns-tests/soak":                  {may: []string{"netns-tests/lab"}, reason: "the soak uses the built binary as a user does"},
	"netns-tests/vm":                    {reason: "the harness of guests boots what it is given"},
	"internal/platform/kubernetes": {
		may: []string{
			"internal/api/client", "internal/platform/kubernetes/cniplugin", "internal/api", "internal/launch", "internal/tool/check", "internal/node/config", "internal/view/console", "internal/util/fileutil",
			"runtime/cni", "runtime/kubernetes", "runtime/kubernetes/client", "runtime/sandbox", "runtime/shim", "internal/util/textfile",
		},
		tests:  []string{"runtime/kubernetes/fakeapi"},
		reason: "it launches the daemon and tells it what the cluster says, as a user would",
	},
	"netns-tests/kube": {may: []string{"netns-tests/lab", "netns-tests/weavenet", "runtime/kubernetes/netpolicy/policytest"}, reason: "a cluster's users have the image, the manifest and kubectl"},
	"netns-tests/kube/kubernetes": {
		reason: "Kubernetes is another module",
	},
	"netns-tests/vm/guest": {
		may:    []string{"netns-tests/lab", "runtime", "runtime/netlink", "runtime/encryption", "runtime/netlink/fastdp"},
		reason: "the edge to the kernel and the built binary are tested on a kernel with IPsec and WireGuard",
	},
	"bench":              {may: []string{"netns-tests/lab"}, reason: "the bench measures the built binary"},
	"bench/wireguard":    {reason: "a contender of the bench"},
	"bench/relay":        {may: []string{"netns-tests/lab"}, reason: "the wire of the bench; its test has a lab"},
	"examples/redis":     {reason: "it stands for a user's test"},
	"examples/replica":   {reason: "it stands for a user's program"},
	"packaging":          {reason: "packages are made of the built binary"},
	"packaging/ociimage": {reason: "packages are made of the built binary"},
	"scripts/stylecheck": {reason: "it knows the code only as text"},
	"scripts/testrun":    {may: []string{"internal/testing/skip", "netns-tests/lab"}, reason: "it knows tests only by their output"},

	"internal/util/inetsum": {pure: true, reason: "every package may import it"},
	"internal/util/xtables": {reason: "reading a table is independent of what is sought in it"},
}

// folders lists the daemon's folders. The root package of each may import all but the later ones. Their other packages have rules.
var folders = strings.Fields("dataplane cluster wiring inventory addresses names policies attach access drivers observe join")

// folderOf returns the index of a package's folder, or -1.
func folderOf(pkg string) int {
	rest, below := strings.CutPrefix(pkg, "internal/node/")
	if !below {
		return -1
	}
	folder, _, _ := strings.Cut(rest, "/")
	return slices.Index(folders, folder)
}

// bannedInCores lists the imports that a core must not have, with the reason.
var bannedInCores = map[string]string{
	"os": "files and processes", "os/exec": "processes", "net/http": "sockets",
	"syscall": "the kernel", "golang.org/x/sys/unix": "the kernel", "log": "loggers", "log/slog": "loggers",
	"golang.org/x/sync/errgroup": "goroutines",
	"context":                    "cancellation belongs to goroutines, and a core has none", "crypto/rand": "randomness is an argument",
	"github.com/vishvananda/netlink": "the kernel", "go.etcd.io/bbolt": "files",
}

// bannedCalls are selectors that read the clock or start timers.
var bannedCalls = map[string]bool{
	"time.Now": true, "time.Sleep": true, "time.After": true, "time.NewTimer": true,
	"time.NewTicker": true, "time.AfterFunc": true, "time.Since": true, "time.Until": true, "time.Tick": true,
}

// pureOfNet lists the names in package net that open nothing.
var pureOfNet = map[string]bool{
	"SplitHostPort": true, "JoinHostPort": true, "HardwareAddr": true, "ParseMAC": true, "Conn": true,
}

// module returns the module path, with a trailing slash.
func module(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimPrefix(line, "module ") + "/"
}

func TestArrows(t *testing.T) {
	skip.UnderRace(t)
	module := module(t)
	fset := token.NewFileSet()
	err := filepath.WalkDir("..", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") && d.Name() != ".." || d.Name() == "testdata" || d.Name() == "bin") {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(p, ".go") || strings.HasSuffix(p, ".pb.go") {
			return nil
		}
		f, err := parser.ParseFile(fset, p, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel("..", p)
		checkFile(t, fset, module, filepath.ToSlash(rel), f)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func checkFile(t *testing.T, fset *token.FileSet, module, file string, f *ast.File) {
	t.Helper()
	pkg := path.Dir(file)
	r, known := rules[pkg]
	if !known && path.Dir(pkg) == "internal/node" && folderOf(pkg) >= 0 {
		r.may = []string{"*"}
	} else if !known {
		t.Errorf("%s: package %s has no rule; add one to the table in internal/arch_test.go", file, pkg)
		return
	}
	test := strings.HasSuffix(file, "_test.go")
	for _, imp := range f.Imports {
		name, _ := strconv.Unquote(imp.Path.Value)
		checkImport(t, module, file, pkg, name, r, test)
	}
	if test {
		return
	}
	ast.Inspect(f, func(n ast.Node) bool {
		checkNode(t, fset, r, n)
		if why := misplaced(pkg, n); why != "" {
			t.Errorf("%s: %s", fset.Position(n.Pos()), why)
		}
		return true
	})
}

func checkImport(t *testing.T, module, file, pkg, name string, r rule, test bool) {
	t.Helper()
	if ours, ok := strings.CutPrefix(name, module); ok && ours != "internal/util/spelling" && ours != "internal/util/inetsum" && (ours != "internal/util/wait" && ours != "internal/util/failure" && ours != "internal/util/proc" || r.pure) && !allowed(r.may, ours) {
		if !test || ours != pkg && ours != "internal/testing/skip" && ours != "internal/testing/area" && !allowed(r.tests, ours) { // an external test imports its own package
			t.Errorf("%s imports %s: %s", file, name, r.reason)
		}
	}
	if at := folderOf(pkg); at >= 0 && folderOf(strings.TrimPrefix(name, module)) > at && !test {
		t.Errorf("%s imports %s: that folder is opened later; let it subscribe", file, name)
	}
	if strings.HasPrefix(name, "github.com/urfave/cli") && pkg != "cmd/weave/cli" && (pkg != "cmd/weave" || !test) {
		t.Errorf("%s imports %s: only cmd/weave/cli knows flags; pass their values", file, name)
	}
	if name == "net/http" && !test && strings.HasPrefix(pkg, "internal/node") {
		t.Errorf("%s imports %s: a part returns handlers and error kinds; only internal/api/server knows HTTP", file, name)
	}
	if name == "text/tabwriter" && pkg != "internal/tool/lab" { // a lab has no daemon
		t.Errorf("%s imports %s: use the table of internal/view/render", file, name)
	}
	if why, banned := bannedInCores[name]; r.pure && !test && banned && !slices.Contains(r.knows, name) {
		t.Errorf("%s imports %s: a core does not know %s", file, name, why)
	}
}

func allowed(may []string, pkg string) bool {
	for _, m := range may {
		if m == "*" || m == pkg {
			return true
		}
	}
	return false
}

func checkNode(t *testing.T, fset *token.FileSet, r rule, n ast.Node) {
	t.Helper()
	switch n := n.(type) {
	case *ast.GoStmt:
		if r.pure {
			t.Errorf("%s: a core starts no goroutine", fset.Position(n.Pos()))
		}
	case *ast.SelectorExpr:
		x, ok := n.X.(*ast.Ident)
		if !ok || !r.pure {
			return
		}
		if bannedCalls[x.Name+"."+n.Sel.Name] {
			t.Errorf("%s: %s.%s: time is an argument of a core", fset.Position(n.Pos()), x.Name, n.Sel.Name)
		}
		if x.Name == "net" && !pureOfNet[n.Sel.Name] {
			t.Errorf("%s: net.%s: a core does not know sockets", fset.Position(n.Pos()), n.Sel.Name)
		}
	}
}

// misplaced returns the rule of ARCHITECTURE.md that a piece of a package breaks, or "".
func misplaced(pkg string, n ast.Node) string {
	switch n := n.(type) {
	case *ast.FuncDecl:
		if n.Name.Name == "init" && n.Recv == nil && pkg != "cmd/weave" { // only an init function can lock the main thread
			return "init functions hide what runs when; call it from where it is needed"
		}
	case *ast.SelectorExpr:
		if types.ExprString(n) == "unix.Setns" && pkg != "internal/util/thread" && !strings.HasPrefix(pkg, "netns-tests") {
			return "enter a namespace through package thread"
		}
		if strings.HasSuffix(strings.ToLower(types.ExprString(n)), "policy.admit") && pkg != "internal/node/attach" {
			return "only attach.Sequence admits to the policy"
		}
	case *ast.CompositeLit:
		if n.Type == nil {
			break
		}
		name := types.ExprString(n.Type)
		if name == "ports.Port" && len(n.Elts) > 0 {
			return "only package ports makes a Port; give it a ports.Request"
		}
		hasRoute := slices.ContainsFunc(n.Elts, func(e ast.Expr) bool {
			field, ok := e.(*ast.KeyValueExpr)
			return ok && types.ExprString(field.Key) == "Route"
		})
		if strings.HasPrefix(name, "api.Op[") && hasRoute && pkg != "internal/api/server" {
			return "an operation with a route is declared in package api"
		}
	case *ast.BlockStmt:
		saved := map[string]bool{} // fields that were copied to a variable
		for _, s := range n.List {
			if a, ok := s.(*ast.AssignStmt); ok && len(a.Lhs) == 1 {
				if _, isFunc := a.Rhs[0].(*ast.FuncLit); isFunc && saved[types.ExprString(a.Lhs[0])] && (pkg == "internal/node" || path.Dir(pkg) == "internal/node") {
					return "a callback is wrapped; let listeners subscribe"
				}
				saved[types.ExprString(a.Rhs[0])] = true
			}
		}
	}
	return ""
}

func TestMisplaced(t *testing.T) {
	for code, want := range map[string]string{
		`ports.Port{Unwired: true}`:                                     "ports.Request",
		`api.Op[api.None, string]{Route: "GET /x"}`:                     "package api",
		`func() { was := n.p.Changed; n.p.Changed = func() { was() } }`: "subscribe",
		`n.policy.Admit`:                            "attach.Sequence",
		`unix.Setns(fd, 0)`:                         "package thread",
		`api.Op[api.None, ports.Port]{Method: "x"}`: "",
	} {
		e, err := parser.ParseExpr(code)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		ast.Inspect(e, func(n ast.Node) bool {
			got += misplaced("internal/node", n)
			return true
		})
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", code, got, want)
		}
	}
}
