package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/internal/view/console"
)

// generatedMark is the first line of files that weave may overwrite.
const generatedMark = "# written by weave; it may write this file again\n"

// writeResolvConf makes processes under `ip netns exec NAME` use weave's name server. That command mounts the files in /etc/netns/NAME over
// those in /etc.
func (inv *invocation) writeResolvConf(ctx context.Context, target string) error {
	if strings.ContainsAny(target, "/\x00") || strings.Trim(target, "0123456789") == "" {
		return console.Exit(console.CodeFailed, "--resolv-conf is for namespaces that are named: "+target+" is not a name under /run/netns")
	}
	at, domain, err := inv.nameServer(ctx)
	if err != nil {
		return err
	}
	if domain == "" {
		return console.Exit(console.CodeFailed, "--resolv-conf needs weave's name server, which is not running")
	}
	dir := filepath.Join("/etc/netns", target)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return writeGenerated(filepath.Join(dir, "resolv.conf"), fmt.Sprintf("nameserver %s\nsearch %s\n", at.Addr(), strings.TrimSuffix(domain, ".")))
}

// writeGenerated writes a file that starts with generatedMark. It refuses to overwrite a file without that mark.
func writeGenerated(path, text string) error {
	old, err := os.ReadFile(path)
	switch {
	case err == nil && !strings.HasPrefix(string(old), generatedMark):
		return console.Exit(console.CodeFailed, path+" exists and is not ours; remove it, or add to it:\n"+text)
	case errors.Is(err, os.ErrNotExist):
		return fileutil.Replace(path, generatedMark+text, 0o644)
	case err != nil:
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // keep the inode, because `ip netns exec` has mounted it
	if err != nil {
		return err
	}
	return errors.Join(textfile.Rewrite(f, string(old), generatedMark+text), f.Close())
}

// A setup describes how to make the host's resolver ask weave for its domain.
type setup struct {
	about    string
	commands [][]string
	file     string // file to write; "" for none
	text     string
	manual   bool // --apply cannot do it
}

func (inv *invocation) dnsSetupVerb() *cli.Command {
	return &cli.Command{
		Name: "dns-setup", Usage: "print how this host can resolve the network's names", Action: inv.dnsSetup,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "apply", Usage: "apply the printed changes"}},
	}
}

// dnsSetup prints how the host can resolve the network's names, or applies that with --apply.
func (inv *invocation) dnsSetup(c *cli.Context) error {
	at, domain, err := inv.serverAndDomain(c.Context, api.GetHostNameServer)
	if err != nil {
		return err
	}
	s := chooseSetup("/", at, interfaceOf(at.Addr()), strings.TrimSuffix(domain, "."))
	if !c.Bool("apply") {
		return inv.Print(s.String(), nil)
	}
	if s.manual && s.text != "" {
		return console.Exit(console.CodeFailed, "this has to be done by hand:\n"+s.String())
	}
	if s.manual {
		return console.Exit(console.CodeFailed, s.about)
	}
	return inv.apply(c.Context, s)
}

// chooseSetup detects the resolver in the file system at root and returns the setup for it. link is the interface that has the name
// server's address.
func chooseSetup(root string, at netip.AddrPort, link hostLink, domain string) setup {
	server := at.Addr().String()
	if at.Port() != 53 {
		server = at.String()
	}
	switch {
	case link.name == "":
		return setup{manual: true, about: "Programs on this host reach the name server and containers only through 'weave proxy', which resolves the names:\n" +
			"  curl -x socks5h://$(weave proxy) http://web." + domain + "/"}
	case asksResolved(root) && !at.Addr().IsLinkLocalUnicast():
		return setup{manual: true, about: "systemd-resolved cannot ask " + server + " for " + domain + " alone: that address is not on weave's bridge.\n" +
			"Launch weave without --dns-listen-address, or with 0.0.0.0:53, then repeat this command"}
	case asksResolved(root) && !link.routable:
		return setup{manual: true, about: "systemd-resolved ignores the interface " + link.name + " until it has an address in a network.\n" +
			"Run 'weave expose', which also lets this host reach containers, then repeat this command"}
	case asksResolved(root):
		return setup{
			about:    "systemd-resolved: ask weave for " + domain + " and nothing else (until the next boot, or launch)",
			commands: [][]string{{"resolvectl", "dns", link.name, server}, {"resolvectl", "domain", link.name, "~" + domain}},
		}
	case fileutil.Exists(filepath.Join(root, "run/NetworkManager/dnsmasq.pid")): // its directory in /etc exists even if dnsmasq does not run
		return setup{
			about:    "NetworkManager with dnsmasq: ask weave for " + domain + " and nothing else",
			file:     filepath.Join(root, "etc/NetworkManager/dnsmasq.d/weave.conf"),
			text:     fmt.Sprintf("server=/%s/%s\n", domain, strings.Replace(server, ":", "#", 1)),
			commands: [][]string{{"nmcli", "general", "reload", "dns-full"}},
		}
	case at.Port() != 53:
		return setup{manual: true, about: "/etc/resolv.conf cannot name port " + fmt.Sprint(at.Port()) + ": launch weave with a --dns-listen-address at port 53, or without"}
	}
	return setup{
		about:  "resolv.conf: put these two lines first in /etc/resolv.conf.\nweave asks the other name servers there for names outside " + domain,
		text:   fmt.Sprintf("nameserver %s\nsearch %s\n", at.Addr(), domain),
		manual: true,
	}
}

// asksResolved reports whether the host's programs use systemd-resolved, through its address in resolv.conf or through nss-resolve(8). It
// may run without being used.
func asksResolved(root string) bool {
	if !fileutil.Exists(filepath.Join(root, "run/systemd/resolve/stub-resolv.conf")) {
		return false
	}
	conf, err := os.ReadFile(filepath.Join(root, "etc/resolv.conf"))
	isStub := func(a netip.Addr) bool { return a.String() == "127.0.0.53" || a.String() == "127.0.0.54" }
	if err != nil || slices.ContainsFunc(resolvconf.Parse(textfile.Lenient(conf)).Servers, isStub) {
		return true
	}
	ways, _ := os.ReadFile(filepath.Join(root, "etc/nsswitch.conf")) // a missing file means no nss-resolve
	for line := range strings.Lines(string(ways)) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == "hosts:" && slices.Contains(f, "resolve") {
			return true
		}
	}
	return false
}

// hostLink is an interface of this host.
type hostLink struct {
	name     string // "" if there is none
	routable bool   // has an address beyond link scope; systemd-resolved ignores the interface otherwise
}

// interfaceOf returns the interface that has the address, or the loopback interface for the unspecified address.
func interfaceOf(a netip.Addr) hostLink {
	list, _ := net.Interfaces()
	for _, i := range list {
		link, has := hostLink{name: i.Name}, false
		addrs, _ := i.Addrs()
		for _, have := range addrs {
			if p, err := netip.ParsePrefix(have.String()); err == nil {
				has = has || p.Addr() == a
				link.routable = link.routable || p.Addr().IsGlobalUnicast()
			}
		}
		if has || a.IsUnspecified() && i.Flags&net.FlagLoopback != 0 {
			return link
		}
	}
	return hostLink{}
}

// String formats the setup as shell commands and comments for the user.
func (s setup) String() string {
	if s.manual && s.text == "" {
		return s.about + "\n"
	}
	var b strings.Builder
	for line := range strings.Lines(s.about + "\n") {
		b.WriteString("# " + line)
	}
	switch {
	case s.file != "":
		fmt.Fprintf(&b, "echo '%s' > %s\n", strings.TrimSpace(s.text), s.file)
	case s.text != "":
		b.WriteString(s.text)
	}
	for _, c := range s.commands {
		b.WriteString(strings.Join(c, " ") + "\n")
	}
	return b.String()
}

func (inv *invocation) apply(ctx context.Context, s setup) error {
	if s.file != "" {
		if err := writeGenerated(s.file, s.text); err != nil {
			return err
		}
	}
	for _, c := range s.commands {
		cmd := exec.CommandContext(ctx, c[0], c[1:]...)
		cmd.Stderr = inv.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w", strings.Join(c, " "), err)
		}
	}
	return nil
}
