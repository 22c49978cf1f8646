package cli

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/fileutil"
)

// openerTimeout is how long ui waits for the program that opens a browser to fail. Some openers run until the browser is closed.
const openerTimeout = 2 * time.Second

func (inv *invocation) uiVerb() *cli.Command {
	return &cli.Command{
		Name: "ui", Usage: "print the address of the web page that shows the network", Action: inv.ui,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "open", Usage: "open it with $BROWSER or xdg-open"},
			&cli.BoolFlag{Name: "no-open", Usage: "only print it"},
		},
		Description: "At a terminal on a desktop it also opens the page, unless root runs it. The page is at launch's --http-addr.\n" +
			"The address holds a secret, with which other users and machines can read the page too.",
	}
}

func (inv *invocation) ui(c *cli.Context) error {
	if c.Bool("open") && c.Bool("no-open") {
		return usageError("weave ui: --open and --no-open contradict each other", "Give one of them.")
	}
	address, err := client.Get(c.Context, inv.Client(), api.GetPage)
	if err := inv.Print(address+"\n", cmp.Or(err, fileutil.Restrict(inv.Stdout))); err != nil {
		return err
	}
	switch {
	case c.Bool("open"):
		return openBrowser(address)
	case c.Bool("no-open") || !inv.OnTerminal():
	case hasDesktop():
		if err := openBrowser(address); err != nil {
			inv.Warn("%v", err)
		}
	default:
		if hint := tunnelHint(address, os.Getenv("SSH_CONNECTION")); hint != "" {
			inv.Say(hint)
		}
	}
	return nil
}

// hasDesktop reports whether a browser would open in front of the user. Browsers must not run as root.
func hasDesktop() bool {
	return os.Geteuid() != 0 && os.Getenv("SSH_CONNECTION") == "" && os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") != ""
}

// openBrowser opens an address in the user's browser, which outlives this command.
func openBrowser(address string) error {
	if u, err := url.Parse(address); err == nil && net.ParseIP(u.Hostname()).IsLoopback() {
		address = "http://" + u.Host + "/" // all users can read a command line, and this user needs no token
	}
	first, _, _ := strings.Cut(os.Getenv("BROWSER"), ":") // a list by convention
	cmd := exec.Command(cmp.Or(first, "xdg-open"), address)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Run() }()
	select {
	case err := <-ended:
		if err != nil {
			return fmt.Errorf("cannot open a browser with %s: %w; open the address yourself, or set BROWSER", cmd.Args[0], err)
		}
	case <-time.After(openerTimeout):
	}
	return nil
}

// tunnelHint says how to reach a page on a loopback address from another machine. It returns "" for other addresses. connection is the
// value of SSH_CONNECTION: the client's address and port, then the server's.
func tunnelHint(address, connection string) string {
	u, err := url.Parse(address)
	if err != nil || !net.ParseIP(u.Hostname()).IsLoopback() {
		return ""
	}
	server := "THIS-HOST"
	if f := strings.Fields(connection); len(f) == 4 {
		if server = f[2]; f[3] != "22" {
			server = "-p " + f[3] + " " + server
		}
	}
	return fmt.Sprintf("From another machine, run 'ssh -N -L %s:%s %s' there and open http://127.0.0.1:%[1]s%[4]s", u.Port(), u.Host, server, u.Path)
}
