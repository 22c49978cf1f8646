package proxy

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
)

// rewriter returns the function that rewrites the body of a call, or nil if the body passes unchanged.
func (p *Proxy) rewriter(c call) func(context.Context, call, []byte) change {
	var body func(context.Context, call, []byte) []byte
	switch {
	case c.kind == create:
		return p.create
	case c.kind == newNetwork:
		return p.createNetwork
	case c.kind == exec:
		body = p.exec
	case c.kind == commit:
		body = p.commit
	case c.kind == start && c.before(1, 24):
		body = p.startOld
	default:
		return nil
	}
	return func(ctx context.Context, c call, b []byte) change { return change{body: body(ctx, c, b)} }
}

// execMark tells the shim that it runs as an exec, so that it waits no longer than the container's main process (runtime/shim, EnvExec).
const execMark = "WEAVE_EXEC=1"

// exec prefixes an exec's command with the shim, unless the container has no shim or has stopped waiting.
func (p *Proxy) exec(ctx context.Context, c call, body []byte) []byte {
	config, err := parseObject(body)
	if err != nil {
		return body
	}
	var cmd words
	if err := config.read("Cmd", &cmd); err != nil || len(cmd) == 0 || cmd[0] == shimPath {
		return body
	}
	info, ok := p.engine.container(ctx, c)
	if !ok || !info.waits() {
		return body
	}
	if command, known := processOf(info.State.Pid).waiting(); known && len(command) == 0 {
		return body
	}
	config.set("Cmd", append(words{shimPath}, cmd...))
	if !c.before(1, 25) { // older versions have no Env for an exec
		var env []string
		if config.read("Env", &env) != nil {
			return body
		}
		config.set("Env", append(env, execMark))
	}
	return encodeOr(body, config)
}

// encodeOr returns the JSON of o, or body if encoding fails. It cannot fail for an object that was parsed.
func encodeOr(body []byte, o object) []byte {
	text, err := o.text()
	if err != nil {
		return body
	}
	return text
}

// startOld rewrites the host configuration that clients before API 1.24 may send with a start. That configuration replaces the one from the
// create.
func (p *Proxy) startOld(ctx context.Context, c call, body []byte) []byte {
	host, err := parseObject(body)
	if err != nil {
		return body
	}
	info, ok := p.engine.container(ctx, c)
	if !ok || !info.Config.Entrypoint.shimmed() {
		return body
	}
	var mode string
	if host.read("NetworkMode", &mode) != nil {
		return body
	}
	dir := p.cfg.Shim.Dir
	if !defaultModes[mode] { // the entrypoint needs the shim, but there is nothing to wait for
		dir = p.cfg.Shim.NoWait
	}
	if bind(host, dir, p.cfg.Shim.Relabel) != nil {
		return body
	}
	if p.cfg.DNS.IsValid() && defaultModes[mode] && p.cfg.resolve(host, info.Config.Hostname+"."+info.Config.Domainname) != nil {
		return body
	}
	return encodeOr(body, host)
}

// inspect replaces the engine's addresses in an inspection with the container's weave addresses, if it has any.
func (p *Proxy) inspect(ctx context.Context, body []byte) []byte {
	info, err := parseObject(body)
	if err != nil || !p.replaceAddresses(ctx, info) {
		return body
	}
	return encodeOr(body, info)
}

// execInspect is like inspect for the container that old API versions include in an exec.
func (p *Proxy) execInspect(ctx context.Context, body []byte) []byte {
	info, err := parseObject(body)
	if err != nil || !info.present("Container") {
		return body
	}
	inner, err := info.object("Container")
	if err != nil || !p.replaceAddresses(ctx, inner) {
		return body
	}
	info.set("Container", inner)
	return encodeOr(body, info)
}

// replaceAddresses rewrites the inspection of a container, and reports whether it did.
func (p *Proxy) replaceAddresses(ctx context.Context, info object) bool {
	var id string
	if info.read("Id", &id) != nil || id == "" {
		return false
	}
	mac, addresses, err := p.cfg.Network.Interface(ctx, id)
	if err != nil || len(addresses) == 0 {
		return false
	}
	settings, err := info.object("NetworkSettings")
	if err != nil {
		return false
	}
	setAddresses(settings, mac, addresses)
	networks, err := settings.object("Networks")
	if err != nil {
		return false
	}
	for name := range networks { // from API 1.52 on, addresses are listed only here
		if own, err := networks.object(name); err == nil && defaultModes[name] {
			setAddresses(own, mac, addresses)
			networks.set(name, own)
			settings.set("Networks", networks)
		}
	}
	info.set("NetworkSettings", settings)
	return true
}

// setAddresses sets the address fields of an inspection's network settings.
func setAddresses(in object, mac net.HardwareAddr, addresses []netip.Prefix) {
	in.set("MacAddress", mac.String())
	for _, a := range slices.Backward(addresses) { // the first of each family wins
		address, length := "IPAddress", "IPPrefixLen"
		if a.Addr().Is6() {
			address, length = "GlobalIPv6Address", "GlobalIPv6PrefixLen"
		}
		in.set(address, a.Addr().String())
		in.set(length, a.Bits())
	}
}

// commit removes the shim from the entrypoint of a new image, so that the image also starts without weave. The body of a commit is a
// container configuration, by default the container's own.
func (p *Proxy) commit(ctx context.Context, c call, body []byte) []byte {
	r, err := p.engine.ask(ctx, http.MethodGet, c.containerPath("json"))
	if err != nil || r.status != http.StatusOK {
		return body // the engine reports the error
	}
	info, err := parseObject(r.body)
	if err != nil {
		return body
	}
	own, err := info.object("Config")
	if err != nil {
		return body
	}
	var entrypoint words
	if own.read("Entrypoint", &entrypoint) != nil || !entrypoint.shimmed() {
		return body
	}
	config := own
	if asked, err := parseObject(body); err == nil {
		var other words
		if asked.read("Entrypoint", &other) != nil || len(other) > 0 && other[0] != shimPath {
			return body
		}
		config = asked
	}
	// The entrypoint must be an empty list, not null, or the engine uses the container's. With an entrypoint the engine no longer inherits
	// the container's command.
	config.set("Entrypoint", append(words{}, entrypoint[1:]...))
	if !config.present("Cmd") && own.present("Cmd") {
		config.set("Cmd", own.raw("Cmd"))
	}
	return encodeOr(body, config)
}
