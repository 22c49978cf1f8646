package cni

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Plugin answers calls. An error that is not an *Error gets CodeFailed.
type Plugin interface {
	Add(ctx context.Context, c *Call) (Result, error)
	// Del undoes Add. It may be called repeatedly, and when nothing is left to remove.
	Del(ctx context.Context, c *Call) error
	Check(ctx context.Context, c *Call) error
	Status(ctx context.Context, c *Call) error
	GC(ctx context.Context, c *Call) error
}

// Serve answers the process's one call and returns the exit code.
func Serve(ctx context.Context, p Plugin, env []string, in io.Reader, out io.Writer) int {
	c, err := read(env, in)
	var reply any
	if err == nil {
		reply, err = answer(ctx, p, c)
	}
	if err != nil {
		failure, ok := errors.AsType[*Error](err)
		if !ok {
			failure = Errorf(CodeFailed, "%v", err)
		}
		reply = struct {
			CNIVersion string `json:"cniVersion"`
			*Error
		}{c.Config.CNIVersion, failure}
	}
	if reply == nil {
		return 0
	}
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "    ")
	if encoder.Encode(reply) != nil || err != nil {
		return 1
	}
	return 0
}

func answer(ctx context.Context, p Plugin, c *Call) (reply any, err error) {
	switch c.Command {
	case commandAdd:
		for _, why := range c.Ignored() { // runtimes log a plugin's standard error
			fmt.Fprintln(os.Stderr, "WARNING:", why)
		}
		r, err := p.Add(ctx, c)
		return r.encode(c.Config.CNIVersion), err
	case commandDel:
		return nil, p.Del(ctx, c)
	case commandCheck:
		return nil, p.Check(ctx, c)
	case commandStatus:
		return nil, p.Status(ctx, c)
	case commandGC:
		return nil, p.GC(ctx, c)
	}
	return struct {
		CNIVersion string   `json:"cniVersion"`
		Supported  []string `json:"supportedVersions"`
	}{c.Config.CNIVersion, Versions()}, nil
}

// Delegate runs the configuration's IPAM plugin with the same request.
func (c *Call) Delegate(ctx context.Context) (Result, error) {
	name := c.Config.IPAM.Type
	i := slices.IndexFunc(c.Path, func(dir string) bool { return executable(filepath.Join(dir, name)) })
	if i < 0 || strings.Contains(name, "/") {
		return Result{}, Errorf(CodeConfig, "there is no plugin %q for addresses in %s", name, strings.Join(c.Path, ", "))
	}
	cmd := exec.CommandContext(ctx, filepath.Join(c.Path[i], name))
	cmd.Env, cmd.Stdin, cmd.Stderr = c.env, bytes.NewReader(c.input), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		failure := &Error{}
		if json.Unmarshal(out, failure) == nil && failure.Msg != "" {
			failure.Msg = name + ": " + failure.Msg
			return Result{}, failure
		}
		return Result{}, Errorf(CodeFailed, "%s: %v", name, err)
	}
	if c.Command != commandAdd {
		return Result{}, nil
	}
	return decode(out)
}

// Undo sends DEL to the IPAM plugin, to release the addresses of a failed ADD.
func (c *Call) Undo(ctx context.Context) error {
	again := *c
	again.Command, again.env = commandDel, append(slices.Clone(c.env), "CNI_COMMAND="+commandDel)
	_, err := again.Delegate(ctx)
	return err
}

func executable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}
