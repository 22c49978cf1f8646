package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// eachCommand calls visit for all commands and subcommands.
func eachCommand(parent string, list []*cli.Command, visit func(name string, v *cli.Command)) {
	for _, v := range list {
		visit(parent+" "+v.Name, v)
		eachCommand(parent+" "+v.Name, v.Subcommands, visit)
	}
}

func TestSpellings(t *testing.T) {
	const peer = "02:42:ac:11:00:02"
	for line, want := range map[string]string{
		"dial db 6379":                             "dial -- db 6379",
		"dial db:6379":                             "dial -- db 6379",
		"nc [fd00::1]:80/tcp":                      "nc -- fd00::1 tcp/80",
		"nc fd00::1 80":                            "nc -- fd00::1 80",
		"nc fd00::1:80":                            "weave nc: <port> is missing",
		"trace web fd00::1":                        "trace -- web fd00::1",
		"trace web db@" + peer:                     "trace -- web db@" + peer,
		"trace web db@two:53/udp":                  "trace -- web db@two udp/53",
		"trace web db:80 icmp":                     "trace -- web db:80 icmp",
		"policy test web shop/db 80/tcp":           "policy test -- web shop/db tcp/80",
		"policy test web db:80":                    "policy test -- web db 80",
		"service export 80 a 81 b:82 fd00::1 83":   "service export -- 80 a:81 b:82 [fd00::1]:83",
		"service export 80 [a]:81 [fd00::1] 82":    "service export -- 80 [a]:81 [fd00::1]:82",
		"service bind 80 db@" + peer + ":81":       "service bind -- 80 [db@" + peer + "]:81",
		"service import db 192.0.2.1 53/udp":       "service import -- db 192.0.2.1:53/udp",
		"service ls":                               "service list --",
		"proxy 127.0.0.1 1080":                     "proxy -- 127.0.0.1:1080",
		"ping -c1 -W2 web -i0.2":                   "ping -c 1 -W 2 -i 0.2 -- web",
		"ping -c=1 web":                            "ping -c=1 -- web",
		"ping --c1 web":                            "weave ping: unknown option --c1",
		"capture -wa=b.pcap -snaplen 99 -s64 web":  "capture -w a=b.pcap -s 99 -s 64 -- web",
		"capture -sise 1MB web":                    "weave capture: unknown option --sise",
		"attach -hweb.weave.local c1":              "attach -h web.weave.local -- c1",
		"attach -help":                             "flag: help requested",
		"attach -hlep c1":                          "weave attach: unknown option --hlep",
		"log -fn5":                                 "weave log: unknown option --fn5",
		"run -p8080:80 -- ping -c1 web":            "run -p 8080:80 -- ping -c1 web",
		"lab exec n1 ping -c1 -fx n2":              "lab exec -- n1 ping -c1 -fx n2",
		"launch -Htcp://127.0.0.1:12375 192.0.2.1": "launch -H tcp://127.0.0.1:12375 -- 192.0.2.1",
	} {
		args := strings.Fields(line)
		words, err := normalize(newApp(Commands(), nil).Command(args[0]), args[1:])
		got := strings.TrimPrefix(strings.Join(words, " "), "weave ")
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), "\n")
		}
		if got != want {
			t.Errorf("weave %s: got %q, want %q", line, got, want)
		}
	}
}

func TestEveryListIsLs(t *testing.T) {
	lists := 0
	eachCommand("weave", Commands(), func(name string, v *cli.Command) {
		if v.HasName("list") != v.HasName("ls") {
			t.Errorf("%s has the names %q, want both list and ls", name, v.Names())
		}
		if v.HasName("list") {
			lists++
		}
	})
	if lists == 0 {
		t.Error("no command is called list")
	}
}

// The help of a flag names every value that the completion offers.
func TestChoicesAreInTheHelp(t *testing.T) {
	seen := map[string]bool{}
	eachCommand("weave", Commands(), func(name string, v *cli.Command) {
		for _, f := range v.VisibleFlags() {
			_, help := describe(f)
			for _, p := range choices(f) {
				seen[f.Names()[0]] = true
				if !slices.Contains(strings.Fields(strings.ReplaceAll(help, ", ", " ")), p.word) {
					t.Errorf("%s %s: the help %q lacks %s", name, dashed(f.Names()[0]), help, p.word)
				}
			}
		}
	})
	if len(seen) != len(flagChoices) {
		t.Errorf("of the %d flags in flagChoices only these exist: %v", len(flagChoices), seen)
	}
}
