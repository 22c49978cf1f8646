package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/internal/view/console"
)

// openInput opens a file, or standard input for "-". Reads fail once ctx ends, also while they wait for a pipe or a terminal.
func openInput(ctx context.Context, path string) (io.ReadCloser, error) {
	in := io.NopCloser(os.Stdin)
	if path != "-" {
		var err error
		if in, err = textfile.Open(path); err != nil {
			return nil, err
		}
	}
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() {
		defer in.Close()
		defer stop()
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r, nil
}

// inputName returns what messages call the input at path.
func inputName(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}

// readInput reads what openInput opens. It fails if there are more than limit bytes.
func readInput(ctx context.Context, path string, limit int64) ([]byte, error) {
	in, err := openInput(ctx, path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return textfile.ReadAll(in, inputName(path), limit)
}

// readText reads and decodes what openInput opens.
func readText(ctx context.Context, path string, limit int64) (string, error) {
	raw, err := readInput(ctx, path, limit)
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", inputName(path), err)
	}
	return text, nil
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
