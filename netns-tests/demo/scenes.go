package main

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"weave.example/weave/netns-tests/lab"
)

var invitation = regexp.MustCompile(`weave join \S+@\S+`)

const setPolicy = `weave policy set - <<END
group web name web
allow * -> web tcp 80
default deny
END`

// page returns the step in which app gets web's greeting from an address.
func (d *demo) page(address string) step {
	return step{on: d.app, line: "fetch http://" + address, want: greeting}
}

func (d *demo) join(ctx context.Context) error {
	rights := "as root"
	if lab.Ordinary() {
		rights = "without root"
	}
	fmt.Printf("# Three hosts form a network, %s. They are namespaces that nothing outside can reach, and they end with the demo.\n", rights)
	if err := show(ctx, step{on: d.hosts[0], line: "weave launch"}); err != nil {
		return err
	}
	invite := step{on: d.hosts[0], line: "weave invite --for 1h", want: invitation.String()}
	output, err := invite.show(ctx)
	if err != nil {
		return err
	}
	join := invitation.FindString(output)
	return show(ctx,
		step{on: d.hosts[1], line: join, want: "has joined"},
		step{on: d.hosts[2], line: join, want: "has joined"},
	)
}

func (d *demo) names(ctx context.Context) error {
	fmt.Println("\n# Names work across hosts. 'weave run' stands in for Docker here, and the demo's serve and fetch for nginx and curl.")
	if err := d.hosts[0].background(ctx, "weave run --name web -- serve 80 8080"); err != nil {
		return err
	}
	app, err := newContainer(ctx, d.hosts[1], "app")
	if err != nil {
		return err
	}
	d.app = app
	if err := await(ctx, d.page("web"), d.page("web:8080")); err != nil {
		return err
	}
	return show(ctx, d.page("web:8080"))
}

func (d *demo) encryption(ctx context.Context) error {
	const requests = 10
	packets, err := checkWire(d.hosts[1].Host, greeting, func() error {
		for range requests {
			if err := await(ctx, d.page("web")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("check the encryption: %w", err)
	}
	if packets < 4*requests { // a handshake, a request and an answer
		return fmt.Errorf("check the encryption: %d packets are too few for %d requests", packets, requests)
	}
	fmt.Printf("\n# The wire is encrypted. Of %d packets captured at host2 during %d more requests, none contains %q.\n", packets, requests, greeting)
	return nil
}

func (d *demo) relay(ctx context.Context) error {
	fmt.Println("\n# The demo cuts the link between host1 and host2, and waits for a relay.")
	if err := d.lab.Isolate(d.hosts[0].Host, d.hosts[1].Host); err != nil {
		return err
	}
	cut := time.Now()
	if err := await(ctx, d.page("web")); err != nil {
		return err
	}
	gap := time.Since(cut)
	if err := show(ctx, d.page("web")); err != nil {
		return err
	}
	if err := await(ctx, d.summary()); err != nil {
		return err
	}
	fmt.Printf("# host3 relays. web answered %.0f s after the cut, and 'weave status' showed the relay after %.0f s.\n", gap.Seconds(), time.Since(cut).Seconds())
	return nil
}

func (d *demo) policy(ctx context.Context) error {
	fmt.Println("\n# A policy, set on any host, leaves only port 80 open. 'weave trace' explains the denial.")
	if err := show(ctx, step{on: d.hosts[2], line: setPolicy}); err != nil {
		return err
	}
	denied := step{on: d.app, line: "fetch http://web:8080", want: "no answer", code: 1}
	if err := await(ctx, denied, d.page("web")); err != nil {
		return err
	}
	trace := step{on: d.hosts[1], line: "weave trace app web 8080 | tail -n 4", want: "Verdict: the policy .* denies tcp/8080"}
	return show(ctx, denied, trace)
}

// summary returns the step in which host2 reports that all hosts are up, and that host3 relays.
func (d *demo) summary() step {
	return step{on: d.hosts[1], line: "weave status", want: `host1 .* up +relayed .*\nhost3 .* up +direct (?s:.*)relayed by host3`}
}

func (d *demo) status(ctx context.Context) error {
	fmt.Println("\n# Each host sees the whole network. The problem is the link that the demo has cut.")
	return show(ctx, d.summary())
}
