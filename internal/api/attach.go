package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// NoAllocation is the error text for an allocation request when the daemon has no address range.
const NoAllocation = "IP address allocation must be enabled to use 'net:'"

// lastNetwork is the highest network number.
const lastNetwork = 4094

func (s *Server) addAttachRoutes(mux router) {
	mux.Handle("POST /attach", addressRoute(parseAttach, s.backends.Attacher.Attach))
	mux.Handle("DELETE /attach", addressRoute(parseAttach, s.backends.Attacher.Detach))
	mux.Handle("GET /ps", s.ps)
}

// addressRoute returns a handler that adds or removes addresses and responds with them.
func addressRoute[R any](parse func(url.Values) (R, error), act func(context.Context, R) (AttachReply, error)) handler {
	return func(r *http.Request) (response, error) {
		req, err := parse(r.Form)
		if err != nil {
			return response{}, err
		}
		reply, err := act(r.Context(), req)
		return asText(renderAddresses(reply.Addresses)).with(reply.Warnings), err
	}
}

// containersNamed returns the containers of each name, and the reason for each name that is refused.
func (s *Server) containersNamed(ctx context.Context, names []string) (all []Container, refusals []string, err error) {
	if len(names) == 0 {
		all, err = s.backends.Attacher.Containers(ctx, nil)
		return all, nil, err
	}
	for _, name := range names {
		found, err := s.backends.Attacher.Containers(ctx, []string{name})
		if refusal, ok := errors.AsType[*StatusError](err); ok {
			refusals = append(refusals, refusal.Text)
		} else if err != nil {
			return nil, nil, err
		}
		all = append(all, found...)
	}
	return all, refusals, nil
}

// ps lists containers. An unknown name is a warning and no failure, because scripts ask this way whether a container is attached.
func (s *Server) ps(r *http.Request) (response, error) {
	names := r.Form["name"]
	containers, refusals, err := s.containersNamed(r.Context(), names)
	if r.Form.Get("show") != "names" {
		for i := range containers {
			containers[i].Name = ""
		}
	}
	out := asText(RenderContainers(containers, len(names) > 0)).with(refusals)
	if s.backends.Reporter != nil { // as warnings, because scripts parse the list
		out.warnings = append(out.warnings, sharedTexts(s.backends.Reporter.Report().IPAM, names)...)
	}
	return out, err
}

// parseAttach parses the parameters of /attach.
func parseAttach(form url.Values) (req AttachRequest, err error) {
	req = AttachRequest{
		Target: form.Get("target"), Names: form["name"], MAC: form.Get("mac"), MTU: form.Get("mtu"),
		WithoutDNS: form.Get("without-dns") == "true", RewriteHosts: form.Get("rewrite-hosts") == "true", AddHosts: form["add-host"],
	}
	if req.Target == "" || len(form["target"]) != 1 {
		return req, BadRequest("error: must supply one target parameter")
	}
	if req.NoMulticastRoute, err = parseBool(form, "no-multicast-route"); err != nil {
		return req, err
	}
	if text := form.Get("network"); text != "" {
		number, err := strconv.ParseUint(text, 10, 12)
		if err != nil || number > lastNetwork {
			return req, BadRequest("error: network is a number up to " + strconv.Itoa(lastNetwork) + ", not " + strconv.Quote(text))
		}
		req.Network = uint16(number)
	}
	req.Addresses, err = ParseAddresses(form["addr"])
	return req, err
}

// parseBool parses a parameter that is false by default.
func parseBool(form url.Values, key string) (bool, error) {
	on, err := strconv.ParseBool(cmp.Or(form.Get(key), "false"))
	if err != nil {
		return false, BadRequest("error: " + key + " is true or false, not " + strconv.Quote(form.Get(key)))
	}
	return on, nil
}

// parseEach parses texts in order and stops at the first error.
func parseEach[T any](texts []string, parse func(string) (T, error)) (list []T, err error) {
	for _, text := range texts {
		v, err := parse(text)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

// ParseAddresses parses address arguments. An empty list requests one address from the default subnet.
func ParseAddresses(texts []string) ([]AddressSpec, error) {
	if len(texts) == 0 {
		return []AddressSpec{{Allocate: true}}, nil
	}
	return parseEach(texts, parseAddr)
}

// parseAddr parses one address argument: [ip:]ADDRESS/LENGTH, net:SUBNET or net:default.
func parseAddr(text string) (AddressSpec, error) {
	if subnet, ok := strings.CutPrefix(text, "net:"); ok {
		if subnet == "default" {
			return AddressSpec{Allocate: true}, nil
		}
		prefix, err := netip.ParsePrefix(subnet)
		if err != nil {
			return AddressSpec{}, BadRequest("invalid subnet " + strconv.Quote(text) + ", should be net:default or net:ADDRESS/LENGTH")
		}
		return AddressSpec{Allocate: true, Prefix: prefix}, nil
	}
	prefix, err := netip.ParsePrefix(strings.TrimPrefix(text, "ip:"))
	if err != nil {
		return AddressSpec{}, BadRequest("invalid address " + strconv.Quote(text) + ", should be [ip:]ADDRESS/LENGTH")
	}
	if a := prefix.Addr(); a.IsMulticast() || a.IsUnspecified() || a.IsLoopback() || a.Is4In6() {
		return AddressSpec{}, BadRequest("invalid address " + strconv.Quote(text) + ", a container cannot own it")
	}
	return AddressSpec{Prefix: prefix}, nil
}

// IsAddressArgument reports whether a command-line argument is an address rather than a target.
func IsAddressArgument(arg string) bool {
	if strings.HasPrefix(arg, "net:") || strings.HasPrefix(arg, "ip:") {
		return true
	}
	_, err := netip.ParsePrefix(arg)
	return err == nil
}
