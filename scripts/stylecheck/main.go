package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: stylecheck COMMIT")
		os.Exit(2)
	}
	lines, err := report(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "stylecheck:", err)
		os.Exit(2)
	}
	if len(lines) > 0 {
		fmt.Println(strings.Join(lines, "\n"))
		os.Exit(1)
	}
}

// report returns a line for each fault in the files that are new since commit.
func report(commit string) ([]string, error) {
	names, err := newFiles(commit)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, name := range names {
		src, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		faults, err := check(name, src)
		if err != nil {
			return nil, err
		}
		for _, f := range faults {
			lines = append(lines, fmt.Sprintf("%s:%d: %s", name, f.line, f.message))
		}
	}
	return lines, nil
}

// newFiles returns the Go files below the current directory that are not in commit, nor renamed or copied from it.
func newFiles(commit string) ([]string, error) {
	// Git finds renames only among the files of an index. A temporary one takes the untracked files too.
	dir, err := os.MkdirTemp("", "stylecheck")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	index := filepath.Join(dir, "index")
	if _, err := git(index, "add", "--intent-to-add", "--", "*.go"); err != nil {
		return nil, err
	}
	if _, err := git(index, "cat-file", "-e", commit+"^{tree}"); err != nil {
		return nil, fmt.Errorf("commit %s is not in this clone: git fetch --unshallow", commit)
	}
	// -l0 lifts the limit on the number of files, above which git finds only unchanged copies.
	out, err := git(index, "diff-index", "--find-copies-harder", "-l0", "--diff-filter=A",
		"--name-only", "--relative", "-z", commit, "--", "*.go")
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 }), nil
}

// git runs git with the given index file, and returns its output.
func git(index string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Env = append(os.Environ(), "GIT_INDEX_FILE="+index)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}
