package proxy

import (
	"net"
	"net/netip"
	"slices"
)

// The methods that take an object change it in place, and report whether the change is to be used (see edit).

// execMark tells the shim that it runs as an exec, so that it waits no longer than the container's main process (runtime/shim, EnvExec).
const execMark = "WEAVE_EXEC=1"

// exec prefixes an exec's command with the shim, unless the container has no shim or has stopped waiting.
func (x *exchange) exec(config object) bool {
	var cmd words
	if err := config.read("Cmd", &cmd); err != nil || len(cmd) == 0 || cmd.shimmed() {
		return false
	}
	info, ok := x.engine.container(x.ctx, x.call)
	if !ok || !info.waits() {
		return false
	}
	if command, known := processOf(info.State.Pid).waiting(); known && len(command) == 0 {
		return false
	}
	config.set("Cmd", append(words{shimPath}, cmd...))
	if !x.call.before(1, 25) { // older versions have no Env for an exec
		var env []string
		if config.read("Env", &env) != nil {
			return false
		}
		config.set("Env", append(env, execMark))
	}
	return true
}

// startOld rewrites the host configuration that clients before API 1.24 may send with a start. That configuration replaces the one from the
// create.
func (x *exchange) startOld(host object) bool {
	var mode string
	info, ok := x.engine.container(x.ctx, x.call)
	if !ok || !info.Config.Entrypoint.shimmed() || host.read("NetworkMode", &mode) != nil {
		return false
	}
	if !defaultModes[mode] { // the entrypoint needs the shim, but there is nothing to wait for
		return bind(host, x.cfg.Shim.NoWait, x.cfg.Shim.Relabel) == nil
	}
	if bind(host, x.cfg.Shim.Dir, x.cfg.Shim.Relabel) != nil {
		return false
	}
	return !x.cfg.DNS.IsValid() || x.cfg.resolve(host, info.Config.Hostname+"."+info.Config.Domainname, x.traits.of(x.ctx, x.engine)) == nil
}

// execInspect is like inspect for the container that old API versions include in an exec.
func (x *exchange) execInspect(info object) bool {
	inner, err := info.object("Container")
	if err != nil || !x.inspect(inner) {
		return false
	}
	info.set("Container", inner)
	return true
}

// inspect replaces the engine's addresses in an inspection with the container's weave addresses, if it has any.
func (x *exchange) inspect(info object) bool {
	var id string
	if info.read("Id", &id) != nil || id == "" {
		return false
	}
	mac, addresses := x.cfg.Network.Interface(id)
	settings, err := info.object("NetworkSettings")
	if err != nil || len(addresses) == 0 {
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
func (x *exchange) commit(body []byte) []byte {
	var info struct{ Config object }
	if !x.engine.get(x.ctx, x.call.containerPath("json"), &info) {
		return body // the engine reports the error
	}
	own := info.Config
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
	return marshal(config)
}

// addWarnings adds x.warnings to the response to a create. docker prints them.
func (x *exchange) addWarnings(created object) bool {
	var warnings []string
	if created.read("Warnings", &warnings) != nil {
		return false
	}
	created.set("Warnings", append(warnings, x.warnings...))
	return true
}
