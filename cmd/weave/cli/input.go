package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"weave.example/weave/internal/view/console"
)

// openInput opens a file, or standard input for "-".
func openInput(path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(os.Stdin), nil
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%s is a directory: name a file", path)
	}
	return os.Open(path)
}

// readInput reads what openInput opens. It fails if there are more than limit bytes.
func readInput(path string, limit int64) ([]byte, error) {
	in, err := openInput(path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	raw, err := io.ReadAll(io.LimitReader(in, limit+1))
	if err == nil && int64(len(raw)) > limit {
		err = fmt.Errorf("%s has more than %d bytes", path, limit)
	}
	return raw, err
}

// canAsk reports whether a user at a terminal can answer a question.
func (inv *invocation) canAsk() bool {
	return console.IsTerminal(os.Stdin) && console.IsTerminal(inv.Stderr)
}

// goOn asks a user at a terminal whether to go on. Scripts always do.
func (inv *invocation) goOn(ctx context.Context) bool {
	if !inv.canAsk() {
		return true
	}
	fmt.Fprint(inv.Stderr, "Go on? [y/N] ")
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n') // the end of input means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case word := <-answer:
		return word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}
