package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/wait"
)

const (
	captureQuiet   = 400 * time.Millisecond // without a packet: none is under way
	captureCatchUp = 15 * time.Second       // limits the wait for those under way
	captureGrace   = 2 * time.Second        // for the last write
	minSnaplen     = 14                     // an Ethernet header
)

func (inv *invocation) captureVerb() *cli.Command {
	return &cli.Command{
		Name: "capture", ArgsUsage: "[<container>|<host>|all] [<filter> ...]", Usage: "write containers' packets as pcapng, from any host",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "w", Usage: "write to this `file`", DefaultText: "standard output"},
			&cli.IntFlag{Name: "c", Aliases: []string{"count"}, Usage: "stop after this `number` of packets", DefaultText: "no limit"},
			&cli.StringFlag{Name: "size", Usage: "stop at this `size` of the output, such as 500kB or 2GB; 0 is no limit", Value: "100MB"},
			timeOption(cli.DurationFlag{Name: "for", Usage: "stop after this `time`; 0 is no limit", Value: time.Hour, DefaultText: "1h"}),
			&cli.IntFlag{Name: "s", Aliases: []string{"snaplen"}, Usage: "keep this many `bytes` of each packet", Value: api.MaxSnaplen},
			&cli.BoolFlag{Name: "both-ends", Usage: "show a packet between two captured containers at its receiver too"},
			timeOption(cli.DurationFlag{Name: "allow", Usage: "only let other hosts capture here for this `time`; 0 forbids it", DefaultText: "as launched"}),
		},
		Description: "web:80 is the same as web port 80.\n" +
			"<filter> is tcpdump's: [src|dst] host, net, port, portrange; ether host; ip, ip6, arp, tcp, udp, icmp, icmp6;\n" +
			"broadcast, multicast, less, greater; tcp[tcpflags] & tcp-syn != 0; and, or, not. 'host web' takes a container's name.\n" +
			"Another host must allow captures, with --allow or 'weave launch --allow-capture'.",
		Action: inv.capture,
	}
}

func (inv *invocation) capture(c *cli.Context) error {
	if c.IsSet("allow") {
		return inv.allowCaptures(c)
	}
	req := api.CaptureRequest{Snaplen: c.Int("s"), Duration: c.Duration("for"), BothEnds: c.Bool("both-ends")}
	req.Target, req.Filter = targetAndFilter(c.Args().First(), c.Args().Tail())
	if req.Snaplen == 0 { // as in tcpdump
		req.Snaplen = api.MaxSnaplen
	}
	size, sized := parseSize(c.String("size"))
	path := c.String("w")
	if path == "-" {
		path = ""
	}
	switch {
	case req.Target == "":
		return misused(c.Command, "name a container, a host, or all")
	case !sized:
		return misused(c.Command, fmt.Sprintf("invalid --size %q, should be at least 1kB, such as 500kB or 2GB, or 0", c.String("size")))
	case req.Snaplen < minSnaplen || req.Snaplen > api.MaxSnaplen:
		return misused(c.Command, fmt.Sprintf("invalid -s %d, should be %d to %d", req.Snaplen, minSnaplen, api.MaxSnaplen))
	case req.Duration < 0 || c.Int("c") < 0:
		return misused(c.Command, "-c and --for should be 0 (no limit) or more")
	case path == "" && inv.OnTerminal():
		return misused(c.Command, "cannot write a capture to a terminal: add -w FILE, or a reader such as '| wireshark -k -i -' or '| tshark -i -'")
	}
	file := &captureFile{request: req, asked: time.Now(), maxPackets: uint64(c.Int("c")), maxSize: size, path: path, out: inv.Stdout, say: inv.Say}
	return inv.record(c.Context, file)
}

// targetAndFilter turns a port that follows the target, as in db:6379 or db 53/udp, into a part of the filter.
func targetAndFilter(first string, rest []string) (target, filter string) {
	target, port, found := api.CutPort(first)
	if !found && len(rest) > 0 && isPort(rest[0]) {
		port, rest = rest[0], rest[1:]
	}
	filter = strings.Join(rest, " ")
	if port == "" {
		return target, filter
	}
	number, proto, _ := api.SplitPort(port)
	if port = strings.TrimSpace(proto + " port " + number); filter == "" {
		return target, port
	}
	return target, port + " and (" + filter + ")"
}

func (inv *invocation) allowCaptures(c *cli.Context) error {
	d := c.Duration("allow")
	if c.NArg() > 0 || d < 0 {
		return misused(c.Command, "--allow takes a time such as 30m, or 0, and no arguments: run it on the host that is to allow captures")
	}
	inv.warnIdle(c, when("with --allow"), "w", "c", "size", "for", "s", "both-ends")
	if err := client.Do(c.Context, inv.Client(), api.AllowCaptures, api.CapturePermission{For: &d}); err != nil {
		return err
	}
	if d == 0 {
		return inv.Print("Other hosts may not capture here.\n", nil)
	}
	return inv.Print("Other hosts may capture here until "+time.Now().Add(d).Format("2006-01-02 15:04:05 MST")+".\n", nil)
}

// record writes a capture until it ends, a signal arrives, or the reader leaves. After a signal it still takes the packets that were
// captured before, unless a second signal arrives.
func (inv *invocation) record(ctx context.Context, file *captureFile) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)
	signal.Ignore(syscall.SIGPIPE) // writes fail instead
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	file.opened = func(out *os.File) { go awaitReaderGone(ctx, out, cancel) }
	var latest atomic.Int64 // the time of the latest packet, in Unix nanoseconds
	done := make(chan error, 1)
	go func() {
		done <- file.finish(inv.Client().Capture(ctx, file.request, func(e api.CaptureEvent, more bool) error {
			if e.Packet != nil {
				latest.Store(e.Packet.Time.UnixNano())
			}
			return file.add(e, more)
		}))
	}()
	select {
	case err := <-done:
		return err
	case <-signals:
	}
	stopped, seen := time.Now(), int64(-1)
	for round := 0; len(signals) == 0 && latest.Load() != seen && latest.Load() < stopped.UnixNano() && time.Since(stopped) < captureCatchUp; round++ {
		if seen = latest.Load(); round == 2 {
			inv.Say("Fetching the packets that are under way; Ctrl-C leaves them out.")
		}
		wait.Sleep(ctx, captureQuiet)
	}
	cancel()
	select {
	case err := <-done:
		return err
	case <-time.After(captureGrace):
		return errors.New("the capture has ended, but the program that reads it has not read all packets")
	}
}

// awaitReaderGone calls gone when f is a pipe or socket that has lost its reader. A quiet capture has no write that would fail.
func awaitReaderGone(ctx context.Context, f *os.File, gone func()) {
	conn, err := f.SyscallConn()
	for err == nil && wait.Sleep(ctx, 200*time.Millisecond) {
		err = conn.Control(func(fd uintptr) {
			if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, 0); n > 0 { // errors are reported without being asked for
				gone()
			}
		})
	}
}

// parseSize parses 0, or a size from 1 kB with an optional unit such as k, MB or GiB.
func parseSize(text string) (size int64, ok bool) {
	m := regexp.MustCompile(`^(\d+(?:\.\d+)?) ?(?:([kmg])(i?))?b?$`).FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return 0, false
	}
	n, _ := strconv.ParseFloat(m[1], 64)
	n *= map[string]float64{"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30}[m[2]+m[3]]
	return int64(min(n, 1<<62)), n == 0 || n >= 1e3
}
