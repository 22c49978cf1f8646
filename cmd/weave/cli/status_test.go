package cli

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/cmd/weave/cli/clitest"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
)

// A container's health ends its line on a terminal, and not in a pipe.
func TestHealthOnTerminal(t *testing.T) {
	addresses := []netip.Prefix{netip.MustParsePrefix("10.2.1.3/24")}
	report := api.Report{DNS: &api.DNS{Domain: "weave.local.", Entries: []api.DNSEntry{{Hostname: "web.weave.local.", Origin: "01", Health: "starting"}}}}
	survey := api.Survey{Hosts: []api.Host{{Version: "1.2", Containers: []api.Interface{{ID: "web", Addresses: addresses, Health: "starting"}}}}}
	clitest.Serve(t,
		api.ListContainers.By(func(context.Context, api.ContainersRequest) (api.ContainerList, error) {
			return api.ContainerList{Containers: []api.Container{{ID: "web", Addresses: addresses, Health: "starting"}}}, nil
		}),
		api.GetPart.By(func(_ context.Context, q api.PartRequest) (string, error) { return render.Part(report, q) }),
		api.GetSurvey.By(func(context.Context, api.SurveyRequest) (api.Survey, error) { return survey, nil }),
	)
	for command, last := range map[string]string{"ps": " 10.2.1.3/24", "ps --all-hosts": " 10.2.1.3/24", "status dns": " 01"} {
		if piped := output(t, command); !strings.HasSuffix(piped, last+"\n") {
			t.Errorf("%s in a pipe: %q does not end with %q", command, piped, last)
		}
		if shown, want := outputOnTerminal(t, command), last+" (starting)\n"; !strings.HasSuffix(shown, want) {
			t.Errorf("%s on a terminal: %q does not end with %q", command, shown, want)
		}
	}
}
