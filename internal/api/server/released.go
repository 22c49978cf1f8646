package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/wire"
	"weave.example/weave/internal/view/render"
)

// addReleased adapts the routes whose requests or answers are not plain, such as those of Weave Net. A new operation needs no line here.
func (s *Server) addReleased(all routes) {
	for _, route := range []string{api.HandOver.Route, api.AwaitPod.Route} { // callers do not know whether the daemon has the part
		if all[route] == nil {
			all[route] = succeeding(noContent)
		}
	}
	for _, route := range []string{
		api.Connect.Route, api.Forget.Route, api.CancelInvitations.Route, api.AddPassword.Route, api.RetirePassword.Route, api.GetLaunchWarnings.Route,
		api.Prime.Route, api.LogHookTrouble.Route,
	} {
		answerAny(all, route, response{})
	}
	answerAny(all, api.LeaveEndpoint.Route, asJSON(api.None{}, "\n"))
	answerAny(all, api.KeepEndpoints.Route, asJSON(api.None{}, "\n"))
	for _, op := range []api.Op[api.None, string]{api.GetVersion, api.GetInstance, api.GetPage} {
		text(all, op, line)
	}
	text(all, api.SetHostProxy, func(p api.HostProxy) string { return line(p.At) })
	text(all, api.GetProxyAddresses, render.Lines)
	text(all, api.FollowPasswords, func(waiting []string) string { return strings.Join(waiting, "\n") })
	text(all, api.ListPasswords, func(list []api.Password) string { return render.Passwords(list, api.FormText) })
	text(all, api.ListServices, func(l api.ServiceList) string { return render.Services(l.Targets, api.FormText) })
	text(all, api.GetPolicyStatus, render.Policy)
	text(all, api.Ping, func(e api.Echo) string { return render.Echo(e.From, e.RTT) })
	answer(all, api.GetPolicy, func(_ api.None, source string) response { return asRaw(source) })
	answer(all, api.Backup, func(_ api.None, state []byte) response { return response{contentType: typeBytes, body: string(state)} })
	write(all, api.GetReport, writeReport)
	write(all, api.Capture, s.writeCapture)
	write(all, api.Dial, writeDial)
	alias(all, api.Dial, api.Dial.Route, needUpgrade)
	addInterfaces(all)
	addAddresses(all)
	addNames(all)
}

func addInterfaces(all routes) {
	addresses := func(r api.AttachReply) string { return render.Addresses(r.Addresses) }
	text(all, api.Attach, addresses)
	text(all, api.Detach, addresses)
	text(all, api.Expose, addresses)
	answer(all, api.Hide, func(q api.HideRequest, r api.AttachReply) response {
		if len(q.Addresses)+len(q.Networks) == 0 { // only ports were hidden
			return noContent
		}
		return asText(addresses(r))
	})
	answer(all, api.ListContainers, func(q api.ContainersRequest, l api.ContainerList) response {
		return asText(render.Containers(l.Containers, q))
	})

	// Weave Net's script makes this request after it has allocated the address.
	const exposeOne = "POST /expose/{ip}/{len}"
	alias(all, api.Expose, exposeOne, func(r *http.Request, q *api.ExposeRequest) error {
		var address api.AddressSpec
		if err := address.Set(r.PathValue("ip") + "/" + r.PathValue("len")); err != nil {
			return wire.BadAddress(err)
		}
		var options struct {
			SkipNAT bool `form:"skipNAT"`
		}
		err := wire.Decode(r.Form, &options)
		*q = api.ExposeRequest{Addresses: []api.AddressSpec{address}, WithoutMasquerade: options.SkipNAT}
		return err
	})
	if rt := all[exposeOne]; rt != nil {
		answerAny(all, exposeOne, noContent)
		rt.Serve = func(ctx context.Context, decode func(any) error) (any, error) {
			reply, err := all[api.Expose.Route].Serve(ctx, decode)
			if err != nil && api.KindOf(err) == api.KindFailed {
				err = fmt.Errorf("unable to expose: %w", err)
			}
			return reply, err
		}
	}
}

func addAddresses(all routes) {
	text(all, api.LookupAddresses, func(list []netip.Prefix) string { return strings.Join(api.Texts(list), " ") })
	text(all, api.GetWaiting, render.Lines)
	text(all, api.RepairSpace, render.Repaired)
	answer(all, api.RemovePeer, func(q api.PeerRef, t api.Takeover) response { return asText(render.TakenOver(q.Peer, t.Addresses)) })
	answer(all, api.ListAddresses, func(_ api.None, owned []api.OwnedAddresses) response {
		return asJSON(map[string]any{"owned": append([]api.OwnedAddresses{}, owned...)}, "") // never null
	})
	if all[api.Prime.Route] != nil {
		all["GET /ipinfo/tracker"] = succeeding(asText("\n"))
	}
	prefix := func(r *http.Request, q *api.Holding) (err error) {
		q.Prefix, err = netip.ParsePrefix(r.PathValue("ip") + "/" + r.PathValue("len"))
		return wire.BadAddress(err)
	}
	alias(all, api.AllocateAddress, "POST /ip/{id}/{ip}/{len}", prefix)
	alias(all, api.LookupAddresses, "GET /ip/{id}/{ip}/{len}", prefix)
	alias(all, api.ClaimAddress, "PUT /ip/{id}/{ip}/{len}", prefix)
	alias(all, api.FreeAddress, "DELETE /ip/{id}/{ip}", func(r *http.Request, q *api.Holding) error {
		a, err := netip.ParseAddr(r.PathValue("ip"))
		q.Prefix = netip.PrefixFrom(a, a.BitLen())
		return wire.BadAddress(err)
	})
}

func addNames(all routes) {
	text(all, api.LookupName, func(list []netip.Addr) string { return render.Lines(api.Texts(list)) })
	answer(all, api.ListNames, func(_ api.None, list []api.DNSEntry) response { return asJSON(append([]api.DNSEntry{}, list...), "") })
	inPath := func(r *http.Request, q *api.NameRequest) error {
		q.Target, q.AnyOwner = r.PathValue("container"), true
		if r.PathValue("ip") == "" {
			return nil
		}
		a, err := netip.ParseAddr(r.PathValue("ip"))
		q.Addrs = append(q.Addrs, a)
		return wire.BadAddress(err)
	}
	alias(all, api.AddName, "PUT /name/{container}/{ip}", inPath)
	alias(all, api.RemoveName, "DELETE /name/{container}", inPath)
	alias(all, api.RemoveName, "DELETE /name/{container}/{ip}", inPath)

	withoutPort := api.Op[api.None, netip.AddrPort]{Route: "GET /dns-address"}
	alias(all, api.GetNameServer, withoutPort.Route, func(*http.Request, *api.None) error { return nil })
	text(all, withoutPort, func(at netip.AddrPort) string { return at.Addr().String() })
}

// writeReport writes the report as JSON, or executes the template in the parameter format.
func writeReport(w http.ResponseWriter, r *http.Request, _ api.None, report api.Report) {
	if accepts(r, wire.TypeJSON) {
		text, _ := json.MarshalIndent(report, "", "    ") // plain data
		response{contentType: wire.TypeJSON, body: render.Visible(string(text)) + "\n"}.write(w)
		return
	}
	if len(r.Form["format"]) != 1 {
		fail(w, api.Invalid("error: must supply one format parameter"))
		return
	}
	text, err := render.Template(r.Context(), r.Form.Get("format"), report)
	if err != nil {
		fail(w, api.Invalid(err.Error()))
		return
	}
	asRaw(text).write(w)
}

func line(text string) string { return text + "\n" }
