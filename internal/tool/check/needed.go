package check

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/util/fileutil"
)

const (
	// resolvedServers lists the name servers behind systemd-resolved's stub.
	resolvedServers = "/run/systemd/resolve/resolv.conf"
	lookupTime      = 2 * time.Second // for the names of all hosts
	maxNeeded       = 5               // addresses in a warning
)

// Needed returns a warning if this host is known to use addresses in the range, which it may reach by its default route. It is for a host
// without containers, because later any such address may be a container's.
func Needed(ctx context.Context, asked Options) string {
	uses := map[netip.Addr]string{}
	add := func(a netip.Addr, use string) {
		a = a.Unmap()
		if asked.Range.Contains(a) && uses[a] == "" {
			uses[a] = use
		}
	}
	servers, _ := asked.nameServers() // the check of names reports the error
	behindStub, _ := Options{Resolv: resolvedServers}.nameServers()
	for _, at := range append(servers, behindStub...) {
		add(at.Addr(), "a name server")
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	for _, h := range asked.Hosts {
		addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", h.Host) // reach reports the error
		for _, a := range addrs {
			add(a, "the peer "+h.Name)
		}
	}
	for _, row := range rows("/proc/net/route", 3) {
		add(procAddr(row[2]), "a gateway")
	}
	for _, row := range rows("/etc/hosts", 2) {
		a, _ := netip.ParseAddr(row[0]) // invalid in a comment
		add(a, strconv.Quote(row[1])+" in /etc/hosts")
	}
	for _, row := range append(rows("/proc/net/tcp", 3), rows("/proc/net/tcp6", 3)...) {
		remote, _, _ := strings.Cut(row[2], ":")
		add(procAddr(remote), "a TCP connection")
	}
	if len(uses) == 0 {
		return ""
	}
	var list []string
	for _, a := range slices.SortedFunc(maps.Keys(uses), netip.Addr.Compare)[:min(len(uses), maxNeeded)] {
		list = append(list, fmt.Sprintf("%s (%s)", a, uses[a]))
	}
	return fmt.Sprintf("the range %s contains addresses that this host uses: %s. Containers cannot reach those, nor can this host once it is exposed: "+
		"launch all hosts with another --ipalloc-range", asked.Range, strings.Join(list, ", "))
}

// rows returns the fields of a file's lines that have at least so many. A file that cannot be read has none.
func rows(path string, least int) (all [][]string) {
	for line := range strings.Lines(fileutil.Text(path)) {
		if row := strings.Fields(line); len(row) >= least {
			all = append(all, row)
		}
	}
	return all
}

// procAddr parses an address in /proc/net, which is written as hexadecimal words in the host's byte order. Other text gives no address.
func procAddr(text string) netip.Addr {
	var bytes []byte
	for digits := range slices.Chunk([]byte(text), 8) {
		word, err := strconv.ParseUint(string(digits), 16, 32)
		if err != nil {
			return netip.Addr{}
		}
		bytes = binary.NativeEndian.AppendUint32(bytes, uint32(word))
	}
	a, _ := netip.AddrFromSlice(bytes)
	return a
}
