package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"weave.example/weave/runtime/netavark"
)

// DirFlag is the option by which Podman names a directory of plugins to netavark. Podman gives it only for containers that need a plugin.
const DirFlag = "--plugin-directory"

// builtinDrivers are the drivers that are part of netavark.
var builtinDrivers = []string{"bridge", "macvlan", "ipvlan"}

// An adapter is one call of a netavark that cannot run plugins.
type adapter struct {
	program string
	args    []string // without DirFlag
	dirs    []string
	stderr  io.Writer
}

// Adapt runs a call of netavark as if that program knew plugins. It leaves netavark's own drivers to the program, runs the plugins of the
// other networks itself, and joins the replies. It returns the exit code.
func Adapt(ctx context.Context, program string, args []string, in io.Reader, out, stderr io.Writer) int {
	a := adapter{program: program, stderr: stderr}
	for i := 0; i < len(args); i++ {
		if args[i] == DirFlag && i+1 < len(args) {
			i++
			a.dirs = append(a.dirs, args[i])
		} else {
			a.args = append(a.args, args[i])
		}
	}
	reply, err := a.answer(ctx, in)
	if err != nil {
		_ = json.NewEncoder(out).Encode(netavark.Refusal(err)) // fails only if Podman has exited
		return 1
	}
	_, _ = out.Write(reply) // likewise
	return 0
}

func (a adapter) answer(ctx context.Context, in io.Reader) ([]byte, error) {
	command := ""
	if len(a.args) >= 2 { // the namespace comes last
		command = a.args[len(a.args)-2]
	}
	if command != "setup" && command != "teardown" {
		return a.run(exec.CommandContext(ctx, a.program, a.args...), in)
	}
	parts, err := a.split(in)
	if err != nil {
		return nil, err
	}
	if command == "teardown" {
		return nil, a.teardown(ctx, parts)
	}
	statuses := map[string]json.RawMessage{}
	for i, p := range parts {
		reply, err := a.call(ctx, p, "setup")
		if err != nil { // a part that fails leaves nothing
			return nil, errors.Join(err, a.teardown(ctx, parts[:i]))
		}
		if err := p.addStatus(statuses, reply); err != nil {
			return nil, errors.Join(err, a.teardown(ctx, parts[:i+1]))
		}
	}
	return json.Marshal(statuses)
}

// teardown disconnects all parts, even if some fail.
func (a adapter) teardown(ctx context.Context, parts []part) error {
	var errs []error
	for _, p := range parts {
		_, err := a.call(ctx, p, "teardown")
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// A part is the share of a request that one program serves: a plugin's network, or all networks of netavark's own drivers.
type part struct {
	driver, network string // "" for netavark
	input           any
}

// addStatus adds a part's reply to the statuses, which are by network.
func (p part) addStatus(statuses map[string]json.RawMessage, reply []byte) error {
	var err error
	if p.driver == "" {
		err = json.Unmarshal(reply, &statuses)
	} else {
		var status json.RawMessage
		err = json.Unmarshal(reply, &status)
		statuses[p.network] = status
	}
	if err != nil {
		return fmt.Errorf("read the reply of %s: %w", cmp.Or(p.driver, "netavark"), err)
	}
	return nil
}

// split reads Podman's request and returns its parts, netavark's first. Fields that it does not know go to netavark unchanged.
func (a adapter) split(in io.Reader) ([]part, error) {
	var fields, members, networks map[string]json.RawMessage
	err := json.NewDecoder(in).Decode(&fields)
	if err == nil {
		err = errors.Join(json.Unmarshal(fields["networks"], &members), json.Unmarshal(fields["network_info"], &networks))
	}
	if err != nil {
		return nil, fmt.Errorf("read Podman's request for %s, which may be too old for this Podman: %w", a.program, err)
	}
	var parts []part
	for _, name := range slices.Sorted(maps.Keys(members)) {
		var network struct{ Driver string }
		if err := json.Unmarshal(networks[name], &network); err != nil {
			return nil, fmt.Errorf("read Podman's network %s: %w", name, err)
		}
		if slices.Contains(builtinDrivers, network.Driver) {
			continue
		}
		if network.Driver == "" {
			return nil, fmt.Errorf("the network %s has no driver", name)
		}
		parts = append(parts, part{network.Driver, name, map[string]json.RawMessage{
			"container_id": fields["container_id"], "container_name": fields["container_name"], "port_mappings": fields["port_mappings"],
			"network": networks[name], "network_options": members[name],
		}})
		delete(members, name)
		delete(networks, name)
	}
	if len(members) == 0 {
		return parts, nil
	}
	fields["networks"], _ = json.Marshal(members)      // cannot fail: the values were decoded above
	fields["network_info"], _ = json.Marshal(networks) // likewise
	return slices.Insert(parts, 0, part{input: fields}), nil
}

// call runs setup or teardown for a part.
func (a adapter) call(ctx context.Context, p part, command string) ([]byte, error) {
	input, err := json.Marshal(p.input)
	if err != nil {
		return nil, err
	}
	args := slices.Clone(a.args)
	args[len(args)-2] = command
	if p.driver == "" {
		return a.run(exec.CommandContext(ctx, a.program, args...), bytes.NewReader(input))
	}
	for _, dir := range a.dirs {
		path, err := exec.LookPath(filepath.Join(dir, p.driver))
		if err != nil {
			continue
		}
		cmd := exec.CommandContext(ctx, path, args[len(args)-2:]...)
		cmd.Env = append(os.Environ(), netavark.CallerVariable(a.program, args))
		return a.run(cmd, bytes.NewReader(input))
	}
	return nil, fmt.Errorf("the network %s needs the driver %s, which is in none of %s: install it, as 'weave setup-podman' does for weave's",
		p.network, p.driver, strings.Join(a.dirs, ", "))
}

// run returns the output of netavark or a plugin, or the error that it reports.
func (a adapter) run(cmd *exec.Cmd, in io.Reader) ([]byte, error) {
	cmd.Stdin = in
	cmd.Stderr = a.stderr
	out, err := cmd.Output()
	if err == nil {
		return out, nil
	}
	var reply struct{ Error string }
	if json.Unmarshal(out, &reply) == nil && reply.Error != "" {
		return nil, errors.New(reply.Error)
	}
	return nil, fmt.Errorf("%s: %w", cmd.Path, err)
}
