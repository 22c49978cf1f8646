package cniplugin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/runtime/cni"
	"weave.example/weave/runtime/netlink"
)

// Timeout is how long a call waits for an address, or for the daemon.
const Timeout = 40 * time.Second

// Net is the plugin weave-net. It gives containers interfaces.
type Net struct {
	Socket string // of the daemon's API, unless the configuration names another

	// PodmanLabels returns the labels of a container of Podman, which does not pass them. It may be nil.
	PodmanLabels func(ctx context.Context, id string) map[string]string
}

func (n Net) client(c *cni.Call) *client.Client { return client.New(socket(n.Socket, c)) }

func socket(fallback string, c *cni.Call) string { return cmp.Or(c.Config.Socket, fallback) }

func endpointID(c *cni.Call) api.EndpointID {
	return api.EndpointID{Container: c.Container, Interface: c.Interface}
}

// Add implements cni.Plugin.
func (n Net) Add(ctx context.Context, c *cni.Call) (cni.Result, error) {
	req, err := request(c)
	if err != nil {
		return cni.Result{}, err
	}
	if _, pod := api.PodOf(req.Labels, nil); !pod && !req.NoNames && n.PodmanLabels != nil { // only Podman gives a name without a namespace
		maps.Copy(req.Labels, n.PodmanLabels(ctx, c.Container))
	}
	dns := c.Config.DNS
	var given cni.Result
	if !c.Config.IPAM.Ours() {
		if given, err = c.Delegate(ctx); err != nil {
			return cni.Result{}, err
		}
		if len(given.IPs) == 0 {
			return cni.Result{}, errors.Join(cni.Errorf(cni.CodeFailed, "%s gave no address", c.Config.IPAM.Type), c.Undo(ctx))
		}
		assign(&req, given)
		if dns.IsZero() {
			dns = given.DNS
		}
	}
	got, err := join(ctx, n.client(c), req)
	if err == nil {
		err = awaitPolicies(ctx, n.client(c), req, got)
	}
	if err != nil {
		if !c.Config.IPAM.Ours() {
			err = errors.Join(err, c.Undo(context.WithoutCancel(ctx)))
		}
		return cni.Result{}, err
	}
	out := result(got, dns)
	for _, ip := range given.IPs {
		if i := slices.Index(got.Addresses, ip.Address); i >= 0 { // a small MTU leaves IPv6 out
			out.IPs[i].Gateway = cmp.Or(ip.Gateway, out.IPs[i].Gateway)
		}
	}
	return c.After(out), nil
}

// request translates a call into a request for the daemon.
func request(c *cni.Call) (req api.EndpointRequest, err error) {
	conf := c.Config
	switch {
	case conf.IsGateway:
		return req, cni.Errorf(cni.CodeUnsupported, "Gateway functionality not supported")
	case conf.IPMasq:
		return req, cni.Errorf(cni.CodeUnsupported, "IP Masquerading functionality not supported")
	case conf.Bridge != "" && !strings.HasPrefix(conf.Bridge, bridgeName):
		return req, cni.Errorf(cni.CodeUnsupported, "containers are on weave's own bridge, not on %q: leave \"bridge\" out", conf.Bridge)
	case conf.MTU < 0:
		return req, cni.Errorf(cni.CodeConfig, "an interface cannot have an MTU of %d", conf.MTU)
	}
	req = api.EndpointRequest{
		EndpointID: endpointID(c), Owner: owner(c), Namespace: c.Namespace, Network: conf.Network,
		MAC: cmp.Or(conf.Runtime.MAC, conf.Arguments.CNI.MAC, c.Args["MAC"]), MTU: conf.MTU, NoHairpin: conf.HairpinMode != nil && !*conf.HairpinMode,
		Labels: map[string]string{}, Aliases: conf.Aliases(), ResultFile: c.ResultFile(),
	}
	name(c, &req)
	if conf.IPAM.Ours() {
		err = addresses(c, &req)
	}
	return req, err
}

// bridgeName begins the names of weave's bridges.
const bridgeName = "weave"

// owner returns the owner of a call's endpoints: the runtime's network. GC lists the live containers of one network.
func owner(c *cni.Call) string { return "cni/" + c.Config.Name }

// name sets the container's name and pod labels in req.
func name(c *cni.Call, req *api.EndpointRequest) {
	pod, space := c.Args["K8S_POD_NAME"], c.Args["K8S_POD_NAMESPACE"]
	for label, value := range map[string]string{api.LabelPodNamespace: space, api.LabelPodName: pod, api.LabelPodUID: c.Args["K8S_POD_UID"]} {
		if value != "" {
			req.Labels[label] = value
		}
	}
	switch {
	case pod != "" && space != "": // pod names are unique only within a namespace
		req.Name = pod + "." + space
	case pod != "":
		req.Name = pod
	default:
		req.Name, req.NoNames = c.Container, true
	}
}

// addresses sets the requested subnet, addresses and routes in req.
func addresses(c *cni.Call, req *api.EndpointRequest) error {
	i := c.Config.IPAM
	for _, p := range []struct {
		key, text string
		to        *netip.Prefix
	}{{"subnet", i.Subnet, &req.Subnet}, {"range", i.Range, &req.Range}} {
		if p.text == "" {
			continue
		}
		prefix, err := netip.ParsePrefix(p.text)
		if err != nil {
			return cni.Errorf(cni.CodeConfig, "the %s %q of \"ipam\" should look like 10.32.0.0/16", p.key, p.text)
		}
		*p.to = prefix.Masked()
	}
	wanted := c.Config.Runtime.IPs
	if len(wanted) == 0 {
		wanted = c.Config.Arguments.CNI.IPs
	}
	if len(wanted) == 0 && c.Args["IP"] != "" {
		wanted = strings.Split(c.Args["IP"], ",")
	}
	for _, text := range wanted {
		address, _, _ := strings.Cut(text, "/") // the subnet determines the prefix length
		a, err := netip.ParseAddr(address)
		if err != nil {
			return cni.Errorf(cni.CodeConfig, "the runtime asks for %q, which is not an address", text)
		}
		req.Addresses = append(req.Addresses, a)
	}
	req.Routes = routes(i.Routes, i.Gateway)
	req.Gateway = len(req.Routes) == 0
	return nil
}

// routes converts the routes of a configuration. A gateway without routes becomes the default route.
func routes(list []cni.Route, gateway netip.Addr) (out []api.EndpointRoute) {
	for _, r := range list {
		to := api.EndpointRoute(r)
		if to.NeedsGateway() && gateway.Is4() == r.To.Addr().Is4() {
			to.Via = gateway
		}
		out = append(out, to)
	}
	if len(out) == 0 && gateway.IsValid() {
		all := netip.IPv4Unspecified()
		if gateway.Is6() {
			all = netip.IPv6Unspecified()
		}
		out = []api.EndpointRoute{{To: netip.PrefixFrom(all, 0), Via: gateway}}
	}
	return out
}

// assign copies the result of another IPAM plugin into req. If the result has no gateway, the host is the gateway.
func assign(req *api.EndpointRequest, given cni.Result) {
	gateways := map[bool]netip.Addr{} // by Is4
	for _, ip := range given.IPs {
		req.Assigned = append(req.Assigned, ip.Address)
		if g := ip.Gateway; g != nil && !gateways[g.Is4()].IsValid() {
			gateways[g.Is4()] = *g
		}
	}
	for _, v4 := range []bool{true, false} {
		family := slices.DeleteFunc(slices.Clone(given.Routes), func(r cni.Route) bool { return r.To.Addr().Is4() != v4 })
		req.Routes = append(req.Routes, routes(family, gateways[v4])...)
	}
	if req.Gateway = len(gateways) == 0; req.Gateway {
		req.Subnet = given.IPs[0].Address.Masked()
	}
}

// join sends the request to the daemon. After a timeout, the error says why no address is available.
func join(ctx context.Context, daemon *client.Client, req api.EndpointRequest) (api.Endpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	got, err := daemon.JoinEndpoint(ctx, req)
	if errors.Is(err, context.DeadlineExceeded) {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		why := ""
		if reasons, _ := client.Get(limited, daemon, api.GetWaiting); len(reasons) > 0 {
			why = ": " + strings.Join(reasons, "; ")
		}
		return got, cni.Errorf(cni.CodeLater, "unable to allocate IP address: there was none in %v%s", Timeout, why)
	}
	return got, cniError(err)
}

// awaitPolicies waits until a pod's network policies are enforced, because its processes start when ADD returns. On failure it removes the
// endpoint, and the runtime must try again.
func awaitPolicies(ctx context.Context, daemon *client.Client, req api.EndpointRequest, got api.Endpoint) error {
	pod, is := api.PodOf(req.Labels, got.Addresses)
	if !is {
		return nil
	}
	if err := client.Do(ctx, daemon, api.AwaitPod, pod); err != nil {
		return errors.Join(cniError(err), client.Do(context.WithoutCancel(ctx), daemon, api.LeaveEndpoint, api.EndpointRef{EndpointID: req.EndpointID}))
	}
	return nil
}

// cniError converts an error of the daemon to a CNI error.
func cniError(err error) error {
	status, refused := errors.AsType[*api.Error](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrNotRunning):
		return cni.Errorf(cni.CodeLater, "weave is not running on this host: start it with 'weave launch --resume'")
	case refused && status.Kind == api.KindUnavailable:
		return cni.Errorf(cni.CodeLater, "%s", status.Text)
	case refused && (status.Kind == api.KindNotFound || status.Kind == api.KindUnsupported):
		return cni.Errorf(cni.CodeUnknown, "%s", status.Text)
	case refused && status.Kind == api.KindInvalid:
		return cni.Errorf(cni.CodeConfig, "%s", status.Text)
	}
	return cni.Errorf(cni.CodeFailed, "%v", err)
}

// result converts an endpoint to a CNI result.
func result(got api.Endpoint, dns cni.DNS) cni.Result {
	out := cni.Result{DNS: dns, Interfaces: []cni.Interface{{Name: got.Interface, MAC: got.MAC, MTU: got.MTU, Sandbox: got.Namespace}}}
	if got.HostPort != "" {
		out.Interfaces = append(out.Interfaces, cni.Interface{Name: got.HostPort})
	}
	ips(&out, got)
	for i := range out.IPs {
		out.IPs[i].Interface = new(int)
	}
	return out
}

// ips adds an endpoint's addresses and routes to a result, and its name servers unless the result has DNS settings.
func ips(out *cni.Result, got api.Endpoint) {
	for _, p := range got.Addresses {
		ip := cni.IP{Address: p}
		for _, r := range got.Routes {
			if r.To.Bits() == 0 && r.Via.IsValid() && r.Via.Is4() == p.Addr().Is4() {
				ip.Gateway = &r.Via
			}
		}
		out.IPs = append(out.IPs, ip)
	}
	for _, r := range got.Routes {
		out.Routes = append(out.Routes, cni.Route(r))
	}
	if out.DNS.IsZero() {
		for _, a := range got.NameServers {
			out.DNS.NameServers = append(out.DNS.NameServers, a.String())
		}
		out.DNS.Search = got.Search
	}
}

// Del implements cni.Plugin.
func (n Net) Del(ctx context.Context, c *cni.Call) error {
	return errors.Join(leave(ctx, socket(n.Socket, c), c, true), delegate(ctx, c))
}

// delegate passes a call on to the address manager, unless that is weave.
func delegate(ctx context.Context, c *cni.Call) error {
	if c.Config.IPAM.Ours() {
		return nil
	}
	_, err := c.Delegate(ctx)
	return err
}

// leave releases a container's endpoint. If no daemon runs, it leaves a note for the next one instead of waiting.
func leave(ctx context.Context, socket string, c *cni.Call, wired bool) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	id := endpointID(c)
	err := client.Do(ctx, client.New(socket), api.LeaveEndpoint, api.EndpointRef{EndpointID: id})
	if !errors.Is(err, client.ErrNotRunning) {
		return cniError(err)
	}
	if err := left.Record(socket, id); err != nil {
		return cni.Errorf(cni.CodeLater, "weave is not running on this host, and cannot be notified later that the container has gone: %v", err)
	}
	if !wired || c.Namespace == "" {
		return nil
	}
	if err := netlink.RemovePort(c.Namespace); err != nil && !errors.Is(err, netlink.ErrNoTarget) {
		return cni.Errorf(cni.CodeFailed, "remove the interface while weave does not run: %v", err)
	}
	return nil
}

// Check implements cni.Plugin.
func (n Net) Check(ctx context.Context, c *cni.Call) error {
	if err := delegate(ctx, c); err != nil {
		return err
	}
	got, err := client.Call(ctx, n.client(c), api.CheckEndpoint, api.EndpointRef{EndpointID: endpointID(c), MAC: c.MAC()})
	status, refused := errors.AsType[*api.Error](err)
	if refused && status.Kind == api.KindConflict {
		return cni.Errorf(cni.CodeChanged, "%s", status.Text)
	}
	if err != nil {
		return cniError(err)
	}
	if got.Namespace != c.Namespace {
		return cni.Errorf(cni.CodeChanged, "the interface %s is in %s, not in %s", c.Interface, got.Namespace, c.Namespace)
	}
	return c.Expect(got.Interface, got.Addresses)
}

// Status implements cni.Plugin.
func (n Net) Status(ctx context.Context, c *cni.Call) error {
	if _, err := client.Text(ctx, n.client(c), api.GetSummary, api.None{}); err != nil {
		return cni.Errorf(cni.CodeNotReady, "%v", cniError(err))
	}
	return delegate(ctx, c)
}

// GC implements cni.Plugin.
func (n Net) GC(ctx context.Context, c *cni.Call) error {
	return errors.Join(keep(ctx, n.client(c), c, owner(c)), delegate(ctx, c))
}

func keep(ctx context.Context, daemon *client.Client, c *cni.Call, owner string) error {
	list := api.EndpointList{Owner: owner}
	for _, a := range c.Config.Valid {
		list.Live = append(list.Live, api.EndpointID{Container: a.Container, Interface: a.Interface})
	}
	return cniError(client.Do(ctx, daemon, api.KeepEndpoints, list))
}

// IPAM is the plugin weave-ipam. It gives other plugins addresses that are unique across all hosts.
type IPAM struct {
	Socket string // of the daemon's API, unless the configuration names another
}

func (p IPAM) client(c *cni.Call) *client.Client { return client.New(socket(p.Socket, c)) }

// ipamOwner returns the owner of these addresses. It differs from the owner of interfaces in a network with the same name.
func ipamOwner(c *cni.Call) string { return "cni-ipam/" + c.Config.Name }

// Add implements cni.Plugin.
func (p IPAM) Add(ctx context.Context, c *cni.Call) (cni.Result, error) {
	if !c.Config.IPAM.Ours() {
		return cni.Result{}, cni.Errorf(cni.CodeConfig, "\"ipam\" names the plugin %q, so weave's IPAM plugin cannot allocate the addresses", c.Config.IPAM.Type)
	}
	req := api.EndpointRequest{EndpointID: endpointID(c), Owner: ipamOwner(c), Namespace: c.Namespace, AddressOnly: true}
	if err := addresses(c, &req); err != nil {
		return cni.Result{}, err
	}
	req.Gateway = false // the calling plugin decides how traffic leaves its network
	got, err := join(ctx, p.client(c), req)
	if err != nil {
		return cni.Result{}, err
	}
	if !c.Config.IPAM.IPv6 {
		got.Addresses = slices.DeleteFunc(got.Addresses, func(a netip.Prefix) bool { return a.Addr().Is6() })
	}
	out := cni.Result{DNS: c.Config.DNS}
	got.NameServers, got.Search = nil, nil // only containers on weave's network can reach the name server
	ips(&out, got)
	for i := range out.IPs {
		if g := c.Config.IPAM.Gateway; g.IsValid() && g.Is4() == out.IPs[i].Address.Addr().Is4() {
			out.IPs[i].Gateway = &g
		}
	}
	return out, nil
}

// Del implements cni.Plugin.
func (p IPAM) Del(ctx context.Context, c *cni.Call) error {
	return leave(ctx, socket(p.Socket, c), c, false)
}

// Check implements cni.Plugin.
func (p IPAM) Check(ctx context.Context, c *cni.Call) error {
	_, err := client.Call(ctx, p.client(c), api.CheckEndpoint, api.EndpointRef{EndpointID: endpointID(c)})
	return cniError(err)
}

// Status implements cni.Plugin.
func (p IPAM) Status(ctx context.Context, c *cni.Call) error {
	return Net{Socket: p.Socket}.Status(ctx, c)
}

// GC implements cni.Plugin.
func (p IPAM) GC(ctx context.Context, c *cni.Call) error {
	return keep(ctx, p.client(c), c, ipamOwner(c))
}
