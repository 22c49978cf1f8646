package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
)

// undoTimeout limits how long the daemon may take to remove a client whose configuration is lost.
const undoTimeout = 10 * time.Second

// addClient adds a client and prints its configuration. The private key exists only in that output, so everything that can fail is tried
// before the daemon is called, and the client is removed again if the output fails.
func (inv *invocation) addClient(c *cli.Context) (err error) {
	req, err := clientRequest(c)
	if err != nil {
		return err
	}
	file, err := clientFileOptions(c, req)
	if err != nil {
		return err
	}
	if !c.IsSet("public-key") {
		if file.privateKey, req.PublicKey, err = newClientKey(); err != nil {
			return err
		}
	}

	// Neither SIGTERM nor a closed standard output may end the process before it has cleaned up.
	var stop context.CancelFunc
	c.Context, stop = wait.Interruptible(c.Context)
	defer stop()
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)

	var image *os.File
	if c.IsSet("png") {
		if image, err = createImage(c.String("png")); err != nil {
			return err
		}
		defer func() {
			image.Close()
			if err != nil {
				os.Remove(image.Name())
			}
		}()
	}

	cfg, err := inv.requestClient(c, req)
	if err != nil {
		return err
	}
	text, err := file.render(cfg)
	if err == nil {
		err = inv.writeClientFile(text, image)
	}
	if err != nil {
		return inv.undoClient(c.Context, cfg.Name, err)
	}
	withCode := file.privateKey != nil && (c.Bool("qr") || !c.IsSet("qr") && inv.OnTerminal())
	inv.adviseClient(c, file, cfg, withCode)
	if withCode {
		_, _ = io.WriteString(inv.Stderr, screenOf(inv.Stderr).showQR(text))
	}
	return nil
}

// clientRequest returns what the command line asks of the daemon. The public key is zero unless it is given.
func clientRequest(c *cli.Context) (req api.ClientRequest, err error) {
	req = api.ClientRequest{Name: c.Args().First(), Exit: c.Bool("exit")}
	if req.Name == "" {
		return req, misused(c.Command, "<name> is missing")
	}
	if c.IsSet("public-key") {
		if req.PublicKey, err = api.ParsePublicKey(c.String("public-key")); err != nil {
			return req, badOption(c, "public-key", err)
		}
	}
	if req.Networks, err = clientNetworks(c); err != nil {
		return req, err
	}
	if c.IsSet("subnet") {
		if req.Subnet, err = api.ParseClientSubnet(c.String("subnet")); err != nil {
			return req, badOption(c, "subnet", err)
		}
	}
	for _, text := range c.StringSlice("route") {
		route, err := api.ParseClientSubnet(text)
		if err != nil {
			return req, badOption(c, "route", err)
		}
		req.Routes = append(req.Routes, route)
	}
	if c.IsSet("expires") {
		if req.Lifetime, err = api.ParseLifetime(c.String("expires")); err != nil {
			return req, badOption(c, "expires", err)
		}
	}
	return req, nil
}

// clientFileOptions returns the options that shape the configuration file, and checks that they agree with the others.
func clientFileOptions(c *cli.Context, req api.ClientRequest) (file clientFile, err error) {
	file = clientFile{noDNS: c.Bool("no-dns"), noIPv6: c.Bool("no-ipv6"), noSites: c.Bool("no-sites")}
	if c.IsSet("endpoint") {
		if file.endpoint, err = parseClientEndpoint(c.String("endpoint")); err != nil {
			return file, badOption(c, "endpoint", err)
		}
	}
	switch {
	case c.IsSet("public-key") && (c.Bool("qr") || c.IsSet("png")):
		return file, misused(c.Command, "with --public-key there is no QR code, as an app needs the private key in it: leave out --qr and --png")
	case c.IsSet("png") && (c.String("png") == "" || c.String("png") == "-"):
		return file, misused(c.Command, "--png needs the name of a file; standard output is for the configuration")
	case file.noIPv6 && file.endpoint.addr().Is6():
		return file, misused(c.Command, "with --no-ipv6, --endpoint cannot be an IPv6 address")
	case file.noIPv6 && slices.ContainsFunc(req.Routes, func(p netip.Prefix) bool { return p.Addr().Is6() }):
		return file, misused(c.Command, "with --no-ipv6, --route cannot be an IPv6 subnet")
	}
	return file, nil
}

// createImage creates the file for a QR code. It does not replace a file or follow a symbolic link.
func createImage(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, fmt.Errorf("%s exists, and may hold another client's key: remove it, or give --png another name", path)
	case err != nil:
		return nil, fmt.Errorf("cannot create the image: %w", err)
	}
	return f, nil
}

// requestClient asks the daemon to add a client, and reports what it waits for.
func (inv *invocation) requestClient(c *cli.Context, req api.ClientRequest) (cfg api.ClientConfig, err error) {
	unanswered := false
	_, err = inv.callWithProgress(c, func(ctx context.Context) (_ string, err error) {
		cfg, err = client.Call(ctx, inv.Client(), api.AddClient, req)
		_, refused := errors.AsType[*api.Error](err)
		unanswered = err != nil && !refused
		return "", err
	})
	// The daemon may have added the client just as the call was given up. Only a new key proves that a client stems from this call.
	if unanswered && !c.IsSet("public-key") {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), undoTimeout)
		defer cancel()
		list, _ := client.Get(ctx, inv.Client(), api.ListClients)
		key := base64.StdEncoding.EncodeToString(req.PublicKey[:])
		if i := slices.IndexFunc(list, func(s api.ClientStatus) bool { return s.PublicKey == key }); i >= 0 {
			return cfg, inv.undoClient(ctx, list[i].Name, err)
		}
	}
	return cfg, withReason(err)
}

// undoClient removes a client whose configuration is lost. It returns an error that gives the cause and says what became of the client.
func (inv *invocation) undoClient(ctx context.Context, name string, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if err := client.Do(ctx, inv.Client(), api.RemoveClient, api.ClientName{Name: name}); err != nil {
		return console.Exit(console.CodeFailed, fmt.Sprintf("%v\nThe client could not be removed again (%v): run 'weave client remove %s'.", cause, err, name))
	}
	return console.Exit(console.CodeFailed, fmt.Sprintf("%v\nThe client %s was removed again.", cause, name))
}

// writeClientFile writes a configuration as a QR code to image, unless that is nil, and then as text to standard output.
func (inv *invocation) writeClientFile(text string, image *os.File) error {
	if image != nil {
		if err := writeQRImage(image, text); err != nil {
			return fmt.Errorf("cannot write the image: %w", err)
		}
	}
	if err := fileutil.Restrict(inv.Stdout); err != nil {
		return err
	}
	_, err := io.WriteString(inv.Stdout, text)
	if out, ok := inv.Stdout.(*os.File); ok && err == nil {
		if info, _ := out.Stat(); info != nil && info.Mode().IsRegular() {
			err = out.Sync() // some file systems report a full disk only now
		}
	}
	if err != nil {
		return fmt.Errorf("cannot write the configuration: %w", err)
	}
	return nil
}

// sharedAddresses is the range that providers use behind their NATs (RFC 6598).
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// adviseClient prints the warnings about a new client, and what to do next.
func (inv *invocation) adviseClient(c *cli.Context, file clientFile, cfg api.ClientConfig, withCode bool) {
	if inv.OnTerminal() {
		inv.Say("") // ends the configuration
	}
	for _, text := range cfg.Warnings {
		inv.Warn("%s", text)
	}
	endpoint, _ := file.endpointFor(cfg) // the file has been rendered
	inv.warnOfLoop(file.allowed(cfg.ClientAccess), endpoint)
	if c.Bool("exit") && c.Bool("no-ipv6") {
		inv.Warn("with --no-ipv6, the client's IPv6 traffic bypasses the tunnel")
	}
	if at, err := netip.ParseAddrPort(cfg.Endpoint); err == nil && !c.IsSet("endpoint") {
		if a := at.Addr(); a.IsPrivate() || !a.IsGlobalUnicast() || sharedAddresses.Contains(a) {
			inv.Say(fmt.Sprintf("%s is a private address. Clients elsewhere need a public one: change Endpoint, or use --endpoint.", a))
		}
	}
	if !c.Bool("no-sites") {
		inv.adviseSites(cfg.Sites, "take that out, or add the client with --no-sites")
	}
	if cfg.DNS.IsValid() && !c.Bool("no-dns") {
		inv.Say("wg-quick needs resolvconf for the line DNS: on Debian without systemd-resolved, run 'apt install openresolv'.")
	}
	const once = "The private key is shown only this once. "
	switch {
	case c.IsSet("public-key"):
		inv.Say("Put the client's private key into the configuration, then import it in a WireGuard app or give it to wg-quick.")
	case withCode || c.IsSet("png"):
		inv.Say(once + "Scan the QR code with the WireGuard app.")
	default:
		inv.Say(once + "Import the file in a WireGuard app, or give it to wg-quick.")
	}
}
