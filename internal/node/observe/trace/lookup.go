package trace

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/process"
)

// maxFile is the number of bytes that are read of a container's file.
const maxFile = 16 << 20

// hostName matches the names that a program may look up.
var hostName = regexp.MustCompile(`^[\w-]{1,63}(\.[\w-]{1,63})*\.?$`)

func isHostName(text string) bool { return len(text) <= 253 && hostName.MatchString(text) }

// lookupRequest asks a host to resolve a name in one of its containers.
type lookupRequest struct{ ID, Name string }

// lookUpIn resolves a name in the source. It returns nil if that is no attached container.
func (t *Tracer) lookUpIn(ctx context.Context, source diagnosis.End, name string) *diagnosis.Lookup {
	if source.ID == "" {
		return nil
	}
	l, err := ask(ctx, t, source.Peer, lookUpName, lookupRequest{source.ID, name})
	if err != nil {
		return &diagnosis.Lookup{Skipped: err.Error()}
	}
	l.Addresses = l.Addresses[:min(len(l.Addresses), maxAddresses)]
	return &l
}

// lookUp serves lookUpName.
func (t *Tracer) lookUp(ctx context.Context, r lookupRequest) (l diagnosis.Lookup, err error) {
	if !isHostName(r.Name) {
		return l, fmt.Errorf("cannot look up %.80q, which is no host name", r.Name)
	}
	if err := awaitTurn(ctx, t.searches); err != nil {
		return l, err
	}
	all := t.portsOf(r.ID)
	if len(all) == 0 {
		return diagnosis.Lookup{Skipped: "it has stopped"}, nil
	}
	p := all[0]
	t.host.Log.Info("looking up a name for a trace", "for", calls.Caller(ctx), "target", p.Target.Text, "name", r.Name)
	if l, err = t.resolveAt(ctx, p, r.Name); err != nil {
		l.Skipped = err.Error()
	}
	return l, nil
}

// resolveAt resolves a name with the hosts file and then the name servers of a port's container.
func (t *Tracer) resolveAt(ctx context.Context, p ports.Port, name string) (l diagnosis.Lookup, err error) {
	read, err := configurationOf(p.Target)
	if err != nil {
		return l, err
	}
	hosts, _, err := read("hosts")
	if l.Addresses = findInHosts(hosts, name); err != nil || l.Addresses != nil {
		return l, err
	}
	conf, shared, err := read("resolv.conf")
	if err != nil {
		return l, err
	}
	if shared { // nobody has set the namespace up for names
		return l, errors.New("it has no resolv.conf of its own")
	}
	r := parseResolver(conf)
	var kinds []runtime.SocketKind
	for _, a := range r.servers {
		kinds = append(kinds, runtime.SocketKind{Domain: familyOf(a), Type: unix.SOCK_DGRAM})
	}
	sockets, err := t.host.Ports.Sockets(ctx, p, kinds...)
	if err != nil {
		return l, fmt.Errorf("enter the container: %w", err)
	}
	for _, f := range sockets {
		defer f.Close()
	}
	l = r.resolve(name, r.over(ctx, sockets))
	l.Intercepted, _ = t.host.Ports.Intercepts(p.Target) // the query shows the effect of a failure
	return l, nil
}

// configurationOf returns a function that reads a file in /etc as the programs in a namespace see it. A missing file is empty. shared
// reports that the file is the host's, and that the namespace is no container's.
func configurationOf(t runtime.Target) (read func(name string) (text string, shared bool, err error), err error) {
	root, dirs := "/", []string{filepath.Join("/etc/netns", t.Text), "/etc"} // as `ip netns exec` mounts them
	plain := true
	if t.Kind != runtime.ByName {
		p := process.Main(t)
		if p == "" {
			return nil, errors.New("weave sees none of its processes")
		}
		root, dirs, plain = p.Root(), []string{"/etc"}, !p.First()
	}
	return func(name string) (string, bool, error) {
		own, _ := os.Stat(filepath.Join("/etc", name))
		for _, dir := range dirs {
			if text, info, err := process.ReadInRoot(root, filepath.Join(dir, name), maxFile); !errors.Is(err, os.ErrNotExist) {
				return text, plain && os.SameFile(info, own), err
			}
		}
		return "", plain, nil
	}, nil
}

// findInHosts returns the addresses of a name in the text of a hosts(5) file.
func findInHosts(text, name string) (found []netip.Addr) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) < 2 || !slices.ContainsFunc(words[1:], func(w string) bool { return strings.EqualFold(w, name) }) {
			continue
		}
		if a, err := netip.ParseAddr(words[0]); err == nil && len(found) < maxAddresses {
			found = append(found, a.Unmap().WithZone(""))
		}
	}
	return found
}
