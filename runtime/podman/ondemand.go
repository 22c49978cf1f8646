package podman

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	goruntime "runtime"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/proc"
	"weave.example/weave/runtime/enginelist"
)

const (
	// keepIdle is how long an unused connection to a unix socket stays open. The service does not exit while it has one.
	keepIdle = 200 * time.Millisecond
	// commandStart is the time within which a failure of `podman events` means that it cannot run here.
	commandStart = 10 * time.Second
)

// errNoCommand means that `podman events` has failed at its start, before any event.
var errNoCommand = errors.New("'podman events' cannot run")

// dial connects to the service's socket, and reports a failure to followCommand.
func (e *Engine) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: enginelist.DialTimeout}).DialContext(ctx, e.network, e.addr)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT) {
		select {
		case e.refused <- err:
		default:
		}
	}
	return conn, err
}

// onDemand reports whether the endpoint is that of this user's Podman, and another program than the service has created its socket. Such
// a program, as systemd is, starts the service again after it has exited.
func (e *Engine) onDemand(ctx context.Context) bool {
	if e.endpoint != e.own {
		return false
	}
	conn, err := e.dial(ctx, "", "")
	if err != nil {
		return false
	}
	defer conn.Close()
	creator, err := peercred.Of(conn)
	if err != nil {
		return false
	}
	line, err := os.ReadFile(proc.Of(int(creator.Pid)).Path("cmdline")) // fails if that is in another PID namespace
	return err == nil && !bytes.Contains(line, []byte("\x00service\x00"))
}

// followOnDemand forwards the events of the command. If that cannot run, as in weave's image, it forwards those of the service.
func (e *Engine) followOnDemand(ctx context.Context, since string, to chan<- message) error {
	if err := e.followCommand(ctx, since, to); !errors.Is(err, errNoCommand) {
		return err
	}
	body, err := e.openEvents(ctx, since)
	if err != nil {
		return err
	}
	return read(ctx, body, to)
}

// followCommand forwards the events that `podman events` prints, until ctx ends, the command ends or the socket refuses a call. It
// returns the reason.
func (e *Engine) followCommand(ctx context.Context, since string, to chan<- message) error {
	goruntime.LockOSThread() // the signal for the parent's death comes when this thread ends
	defer goruntime.UnlockOSThread()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case err := <-e.refused:
			cancel(err)
		case <-ctx.Done():
		}
	}()

	args := []string{"events", "--format=json", "--since=" + since, "--filter=type=container"}
	for action := range changes {
		args = append(args, "--filter=event="+action)
	}
	cmd, complaint := command(ctx, args...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	began := time.Now()
	forwarded := 0
	if err == nil {
		defer context.AfterFunc(ctx, func() { _ = out.Close() })()
		forwarded, err = readPrinted(ctx, json.NewDecoder(out), to)
		_ = cmd.Cancel()
		_ = cmd.Wait() // err and the complaint say more
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if forwarded == 0 && time.Since(began) < commandStart {
		return errNoCommand
	}
	if text := complaint.String(); text != "" {
		err = errors.New(text)
	}
	return fmt.Errorf("'podman events' has ended: %v", err)
}

// readPrinted is like read for the format of podman-events(1). It also returns the number of messages.
func readPrinted(ctx context.Context, from *json.Decoder, to chan<- message) (int, error) {
	for n := 0; ; n++ {
		var printed struct {
			Type, Status, ID string
			Health           string `json:"health_status"`
			Attributes       map[string]string
		}
		if err := from.Decode(&printed); err != nil {
			return n, err
		}
		m := message{Type: printed.Type, Action: printed.Status, Actor: actor{printed.ID, printed.Attributes}, HealthStatus: printed.Health}
		select {
		case to <- m:
		case <-ctx.Done():
			return n, ctx.Err()
		}
	}
}

// maxComplaint limits the bytes of a line that lastLine keeps.
const maxComplaint = 4 << 10

// lastLine keeps the last line that is written to it and is not blank.
type lastLine struct {
	ended   string
	current []byte // without its end so far
}

func (l *lastLine) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		l.current = append(l.current, line[:min(len(line), maxComplaint-len(l.current))]...)
		if bytes.HasSuffix(line, []byte("\n")) {
			l.ended = l.String()
			l.current = l.current[:0]
		}
	}
	return len(p), nil
}

func (l *lastLine) String() string { return cmp.Or(strings.TrimSpace(string(l.current)), l.ended) }
