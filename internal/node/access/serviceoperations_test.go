package access

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime/networks"
)

// fakeHost is a host in the default network only, with a stack that records its ports.
type fakeHost struct {
	wiring.Stack
	view      View
	forwarded []wiring.HostPort
	refused   uint16 // a port
}

func (h *fakeHost) View() *View { return &h.view }

func (*fakeHost) Network(string) (networks.Network, error) { return networks.Network{}, nil }

func (*fakeHost) Serve(context.Context, map[string]bool) error { return nil }

func (*fakeHost) Demand(context.Context) error { return nil }

func (h *fakeHost) ExposeFor(_ context.Context, _ api.ExposeRequest, last func() ([]string, error)) (api.AttachReply, error) {
	h.view.Default.Exposed = true
	h.view.Default.Addresses = []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}
	warnings, err := last()
	return api.AttachReply{Warnings: warnings}, err
}

func (h *fakeHost) Hide(context.Context, api.HideRequest) (api.AttachReply, error) {
	h.view = View{}
	return api.AttachReply{}, nil
}

func (h *fakeHost) Forward(list []wiring.HostPort) error {
	h.forwarded = list
	if slices.ContainsFunc(list, func(f wiring.HostPort) bool { return f.At.Port() == h.refused }) {
		return errors.New("refused")
	}
	return nil
}

// A published port survives a failed change and a restart, and ends with the host's last address.
func TestLifeOfAPublishedPort(t *testing.T) {
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	host := &fakeHost{refused: 54}
	cfg := ServicesConfig{Store: st, Stack: host, Host: host, Log: slog.New(slog.DiscardHandler)}
	s := newServices(cfg)
	publish := func(port string) error {
		_, err := s.expose(t.Context(), api.ExposeRequest{Import: []string{port + ":127.0.0.1:5353/udp"}})
		return err
	}
	expect := func(step string, err error, want string) {
		t.Helper()
		if got := fmt.Sprint(err, host.forwarded); got != want {
			t.Errorf("%s: got %s, want %s", step, got, want)
		}
	}
	const first = "[{{udp 10.32.0.1:53 [127.0.0.1:5353]} false false}]"
	expect("publish", publish("53"), "<nil> "+first)
	expect("publish another", publish("54"), "refused "+first)

	host.forwarded = nil
	s = newServices(cfg)
	err = s.Restore(t.Context())
	s.Resume()
	expect("restart", err, "<nil> "+first)

	reply, err := s.hide(t.Context(), api.HideRequest{Addresses: []api.AddressSpec{{Allocate: true}}})
	expect("hide", err, "<nil> []")
	if text, saved := st.Get(keyServices); saved || len(reply.Warnings) != 1 {
		t.Errorf("got the record %s and the warnings %q, want only one warning", text, reply.Warnings)
	}
}
