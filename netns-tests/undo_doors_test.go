package netnstests

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// A door creates the subject of an attempt, and removes it when the test ends. It returns the function that makes the request.
type door func(t *testing.T, a *attempt) (enter func() lab.Result)

// wish is what a request asks for.
type wish struct {
	addresses []string // without any, weave chooses one from the pool
	aliases   []string
	mtu       string
	gateway   string // of a route, for CNI
}

// cidrs returns the addresses as the command line and labels take them.
func (a *attempt) cidrs() (list []string) {
	if a.addresses == nil {
		return []string{a.at(97) + "/24", "net:" + a.pool()}
	}
	for _, address := range a.addresses {
		list = append(list, address+"/24")
	}
	return list
}

// namesAs returns the subject's names as options.
func (a *attempt) namesAs(flag string) (list []string) {
	for _, name := range append([]string{a.name + ".weave.local"}, a.aliases...) {
		list = append(list, flag, name)
	}
	return list
}

// patience returns the option that ends the wait in a full subnet.
func (a *attempt) patience() []string {
	if a.blocked && a.addresses == nil {
		return []string{"--wait", "2s"}
	}
	return nil
}

// attachEarlier gives the subject what it has before the request, if anything.
func (a *attempt) attachEarlier(t *testing.T, target string) {
	if a.again {
		good(t, a.weave("attach", "--name", a.name+"-earlier", earlierAddress+"/24", target))
		t.Cleanup(func() { good(t, a.weave("detach", earlierAddress+"/24", target)) })
	}
}

func (a *attempt) attach(target string) lab.Result {
	return a.weave(slices.Concat(words("attach %s", opt("--mtu=", a.mtu)), a.patience(), a.namesAs("--name"), a.cidrs(), []string{target})...)
}

func attachDoor(t *testing.T, a *attempt) func() lab.Result {
	n, path := a.namespace(t)
	a.inside = n
	a.attachEarlier(t, path)
	t.Cleanup(func() { good(t, a.weave(slices.Concat([]string{"detach"}, a.asked, []string{path})...)) })
	return func() lab.Result { return a.attach(path) }
}

// numberDoor uses the API, because the command line has no networks with numbers.
func numberDoor(t *testing.T, a *attempt) func() lab.Result {
	n, path := a.namespace(t)
	a.inside = n
	a.dev = "ethwe" + numberedNetwork
	a.attachEarlier(t, path)
	route := "/attach?network=" + numberedNetwork + "&target=" + path
	t.Cleanup(func() { must(t, callDaemon(a.socket(), http.MethodDelete, route, nil)) })
	return func() lab.Result { return a.post(route + "&addr=" + strings.Join(a.cidrs(), "&addr=")) }
}

// post sends a request to the daemon, and returns the outcome as that of a command.
func (a *attempt) post(route string) lab.Result {
	if err := callDaemon(a.socket(), http.MethodPost, route, nil); err != nil {
		return lab.Result{RC: 1, Stderr: err.Error()}
	}
	return lab.Result{}
}

func exposeDoor(t *testing.T, a *attempt) func() lab.Result {
	if !a.user {
		a.inside = a.host.NS
	}
	a.dials = a.user
	if a.again {
		good(t, a.weave("expose", "-h", a.name+"-earlier.weave.local", earlierAddress+"/24"))
		t.Cleanup(func() { good(t, a.weave("hide", earlierAddress+"/24")) })
	}
	where := func() []string { return a.asked }
	if a.network != "" {
		where = func() []string { return []string{"--network", a.network} }
		a.addresses = []string{a.at(4), a.at(5), a.at(6), a.at(7)} // it takes one of them
	}
	t.Cleanup(func() { good(t, a.weave(append([]string{"hide"}, where()...)...)) })
	return func() lab.Result {
		if a.aliases == nil {
			return a.weave(slices.Concat([]string{"expose"}, a.patience(), a.namesAs("-h"), where())...)
		}
		names := strings.Join(a.namesAs("&fqdn="), "") // the command takes only one
		if a.network != "" {
			return a.post("/expose?network=" + a.network + names)
		}
		return a.post("/expose?addr=" + a.asked[0] + names)
	}
}

// asJSON encodes a list of strings.
func asJSON(list []string) []byte {
	text, _ := json.Marshal(list) // cannot fail
	return text
}

// cniDoor sends no DEL after a failed ADD, so that the plugin and the daemon must clean up by themselves.
func cniDoor(t *testing.T, a *attempt) func() lab.Result {
	n, path := a.namespace(t)
	a.inside = n
	a.dev = "eth1"
	bin, err := lab.Binary()
	must(t, err)
	h := cniHost{Host: a.host, bin: t.TempDir()}
	must(t, os.Symlink(bin, filepath.Join(h.bin, "weave-net")))
	call := func(command, dev, config string) lab.Result {
		return ran(h.call(t, "weave-net", command, `{"cniVersion":"1.0.0","name":"n","type":"weave-net",`+config+"}",
			"CNI_CONTAINERID="+a.name, "CNI_IFNAME="+dev, "CNI_NETNS="+path, "CNI_ARGS=K8S_POD_NAME="+a.name))
	}
	if a.again {
		config := fmt.Sprintf(`"ipam":{"subnet":"%s/24","routes":[{"dst":"10.79.0.0/24","gw":%q}]},"runtimeConfig":{"ips":[%[1]q]}`, earlierAddress, neighbourAddress)
		good(t, call("ADD", "eth0", config))
		t.Cleanup(func() { good(t, call("DEL", "eth0", config)) })
	}
	config := func() string {
		return fmt.Sprintf(`"network":%q,"ipam":{"subnet":%q,"range":%q,"routes":[{"dst":"10.78.0.0/24","gw":%q}]},"runtimeConfig":{"ips":%s,"aliases":{"n":%s}}`,
			a.network, a.subnet(), a.pool(), a.gateway, asJSON(a.addresses), asJSON(a.aliases))
	}
	t.Cleanup(func() { good(t, call("DEL", a.dev, config())) })
	return func() lab.Result { return call("ADD", a.dev, config()) }
}

// netavarkDoor runs the plugin from a shell that stands in for netavark. The network is internal, so the plugin does not call back.
func netavarkDoor(t *testing.T, a *attempt) func() lab.Result {
	n, path := a.namespace(t)
	a.inside = n
	a.dev = "eth0"
	bin, err := lab.Binary()
	must(t, err)
	dir := t.TempDir()
	caller := filepath.Join(dir, "netavark")
	system(t, n, "cp", "/bin/sh", caller)
	call := func(command string) lab.Result {
		request := fmt.Sprintf(`{"container_id":"%064x","container_name":%q,"network_options":{"interface_name":%q,"static_ips":%s,"aliases":%s},
			"network":{"name":%q,"id":"1","driver":"weave","internal":true,"dns_enabled":true,"subnets":[{"subnet":%q,"lease_range":{"start_ip":%q,"end_ip":%q}}]}}`,
			a.name, a.name, a.dev, asJSON(a.addresses), asJSON(a.aliases), a.network, a.subnet(), a.at(4), a.at(7))
		env := []string{"WEAVE_RUN_DIR=" + a.host.RunDir, "WEAVE_STATE_DIR=" + a.host.StateDir}
		return a.host.Run(context.Background(), env, request, caller, "-c", `"$0" netavark "$2" "$3"; exit`, bin, "--config="+dir, command, path)
	}
	t.Cleanup(func() { call("teardown") }) // it fails unless setup has succeeded
	return func() lab.Result { return call("setup") }
}

// create creates a single service's container. Its program begins with a datagram that the policy denies.
func (a *attempt) create(t *testing.T, flags ...string) {
	t.Helper()
	script := fmt.Sprintf("nslookup -type=a first. %s:%d & exec sleep 1000", a.at(witnessAt), deniedPort)
	command := words("create --name %s --stop-signal KILL -l weave.single=true", a.name)
	good(t, a.engine.client(slices.Concat(command, flags, []string{lab.ImageName, "sh", "-c", script})...))
}

// remove removes the container.
func (a *attempt) remove(t *testing.T) {
	t.Helper()
	a.release()
	good(t, a.engine.client("rm", "-f", a.name))
}

// release closes the container's namespace, which could not end otherwise.
func (a *attempt) release() {
	if a.inside != nil {
		_ = a.inside.Close()
		a.inside = nil
	}
}

// start starts the container, again if it runs, and opens its namespace.
func (a *attempt) start(t *testing.T) lab.Result {
	t.Helper()
	verb := "start"
	if a.inside != nil {
		verb = "restart"
	}
	a.release()
	r := a.engine.client(verb, a.name)
	if r.RC == 0 {
		a.inside = namespaceOn(t, a.engine.Machine, good(t, a.engine.client("inspect", "-f", "{{.State.Pid}}", a.name)))
	}
	return r
}

// runningDoor attaches an engine's running container.
func runningDoor(t *testing.T, a *attempt) func() lab.Result {
	a.create(t)
	t.Cleanup(func() { a.remove(t) })
	good(t, a.start(t))
	a.attachEarlier(t, a.name)
	return func() lab.Result { return a.attach(a.name) }
}

// connectDoor connects a running container to an engine's network.
func connectDoor(t *testing.T, a *attempt) func() lab.Result {
	runningDoor(t, a)
	return func() lab.Result {
		return a.engine.client("network", "connect", "--ip", a.addresses[0], a.network, a.name)
	}
}

// startDoor starts a container in an engine's network, or with labels. It keeps the container unless the request changes.
func startDoor(t *testing.T, a *attempt) func() lab.Result {
	var created []string
	a.first = a.network != "" || a.late == 0
	t.Cleanup(func() { a.remove(t) })
	return func() lab.Result {
		flags := a.engineFlags()
		if !slices.Equal(flags, created) {
			if created != nil {
				a.remove(t)
			}
			a.create(t, flags...)
			created = flags
		}
		return a.start(t)
	}
}

func (a *attempt) engineFlags() []string {
	if a.network != "" {
		return append(words("--network %s %s", a.network, opt("--ip=", strings.Join(a.addresses, ""))), a.namesAs("--network-alias")...)
	}
	flags := []string{"-l", "weave.cidr=" + strings.Join(a.cidrs(), " "), "-l", "weave.name=" + strings.Join(a.aliases, " "), "-l", "weave.mtu=" + a.mtu}
	if a.engine.engine == "podman" { // its own network is slow to set up
		flags = append(flags, "--network", "none")
	}
	return flags
}
