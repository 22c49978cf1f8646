package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"weave.example/weave/netns-tests/lab"
)

// A demo is the network on which the scenes play.
//
//	web ── host1 ═══════ host2 ── app
//	         ╚═══ host3 ═══╝
type demo struct {
	lab   *lab.Lab
	hosts []*host
	app   *container
}

// play builds the hosts, plays all scenes, and removes the hosts.
func play(ctx context.Context) (err error) {
	l, err := lab.New(lab.Config{Hosts: 3})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d, err := newDemo(l)
	if err != nil {
		return err
	}
	for _, scene := range []func(context.Context) error{d.join, d.names, d.encryption, d.relay, d.policy, d.status} {
		if err := scene(ctx); err != nil {
			if ctx.Err() == nil {
				d.printLogs()
			}
			return fmt.Errorf("%w\nRun 'bin/weave check' to see what this machine lacks. If it finds nothing, report this output as a bug", err)
		}
	}
	return nil
}

func newDemo(l *lab.Lab) (*demo, error) {
	env, err := environment(l.Dir)
	if err != nil {
		return nil, err
	}
	d := &demo{lab: l}
	for _, h := range l.Hosts {
		host, err := newHost(h, env)
		if err != nil {
			return nil, err
		}
		d.hosts = append(d.hosts, host)
	}
	return d, nil
}

func (d *demo) printLogs() {
	for _, h := range d.hosts {
		if tail := h.logTail(); tail != "" {
			fmt.Fprintf(os.Stderr, "\nThe end of %s's log:\n%s", h, tail)
		}
	}
}
