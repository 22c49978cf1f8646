package sandbox

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// A ProgramError reports that a program could not be started.
type ProgramError struct {
	Code int // the exit code that a shell would report
	text string
}

func (e *ProgramError) Error() string { return e.text }

// Spawn starts a program as a child of the calling thread. Without attr.Files it gets the standard streams of this process.
func Spawn(args []string, attr os.ProcAttr) (child *os.Process, err error) {
	if attr.Files == nil {
		attr.Files = []*os.File{os.Stdin, os.Stdout, os.Stderr}
	}
	err = withProgram(args[0], attr.Env, func(path string) (err error) {
		child, err = os.StartProcess(path, args, &attr)
		return err
	})
	return child, err
}

// Exec replaces this process with a program, which gets the namespaces of the calling thread.
func Exec(args, env []string) error {
	return withProgram(args[0], env, func(path string) error { return syscall.Exec(path, args, env) })
}

// Find returns a *ProgramError if there is no program of that name.
func Find(name string) error {
	return withProgram(name, os.Environ(), func(string) error { return nil })
}

// lookPath is like exec.LookPath, but takes PATH from env, and accepts relative directories there.
func lookPath(name string, env []string) (string, error) {
	if strings.Contains(name, "/") {
		return exec.LookPath(name)
	}
	for _, v := range env {
		list, ok := strings.CutPrefix(v, "PATH=")
		if !ok {
			continue
		}
		for _, dir := range filepath.SplitList(list) {
			if path, err := exec.LookPath(cmp.Or(dir, ".") + "/" + name); err == nil {
				return path, nil
			}
		}
	}
	return "", exec.ErrNotFound
}

// withProgram looks a program up as a shell does, and calls start with its path. It returns nil or a *ProgramError.
func withProgram(name string, env []string, start func(path string) error) error {
	path, err := lookPath(name, env)
	found := err == nil
	if found {
		err = start(path)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrNotFound) && strings.Contains(name, " "):
		return &ProgramError{codeNotFound, name + ": command not found; give the program and each of its arguments separately"}
	case errors.Is(err, exec.ErrNotFound):
		return &ProgramError{codeNotFound, name + ": command not found; check PATH, or give a path such as ./" + name}
	case errors.Is(err, fs.ErrNotExist) && found:
		return &ProgramError{codeNotFound, name + ": its interpreter does not exist; check the file's first line"}
	case errors.Is(err, fs.ErrNotExist):
		return &ProgramError{codeNotFound, name + ": no such file"}
	case errors.Is(err, unix.EACCES):
		return &ProgramError{codeUnrunnable, name + ": permission denied; make it executable with chmod +x"}
	case errors.Is(err, unix.ENOEXEC):
		return &ProgramError{codeUnrunnable, name + ": not a program for this machine; a script needs a first line such as #!/bin/sh"}
	}
	return &ProgramError{codeUnrunnable, err.Error()}
}
