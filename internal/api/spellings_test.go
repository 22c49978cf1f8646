package api

import (
	"fmt"
	"testing"
)

func TestProtocolOrder(t *testing.T) {
	for _, c := range []struct{ text, first, last string }{
		{"80", "80", "80"},
		{"80/tcp", "tcp/80", "80/tcp"},
		{"udp/53", "udp/53", "53/udp"},
		{"9/sctp", "sctp/9", "9/sctp"},
		{"icmp", "icmp", "icmp"},
		{"80/http", "80/http", "80/http"},
		{"tcp/udp", "tcp/udp", "tcp/udp"}, // an import called tcp
		{"udp/53/tcp", "udp/53/tcp", "udp/53/tcp"},
		{"db:udp/53", "db:udp/53", "db:53/udp"},
		{"[fd00::1]:udp/53", "[fd00::1]:udp/53", "[fd00::1]:53/udp"},
		{"udp/5353:db:53", "udp/5353:db:53", "5353:db:53/udp"},
		{"5353/udp:db:udp/53", "5353/udp:db:udp/53", "5353:db:53/udp"},
		{"5353/udp:db:53/tcp", "5353/udp:db:53/tcp", "5353/udp:db:53/tcp"},
	} {
		if first, last := ProtocolFirst(c.text), ProtocolLast(c.text); first != c.first || last != c.last {
			t.Errorf("%s: got %s and %s, want %s and %s", c.text, first, last, c.first, c.last)
		}
	}
}

func TestCutPort(t *testing.T) {
	const peer = "02:42:ac:11:00:02"
	for text, want := range map[string][2]string{
		"db:6379":            {"db", "6379"},
		"db:53/udp":          {"db", "53/udp"},
		"db:udp/53":          {"db", "udp/53"},
		"db@host2:80":        {"db@host2", "80"},
		"db@" + peer + ":80": {"db@" + peer, "80"},
		"shop/db:80":         {"shop/db", "80"},
		"10.2.1.1:80":        {"10.2.1.1", "80"},
		"[fd00::1]:80":       {"fd00::1", "80"},
		"fd00::1@host2:80":   {"fd00::1@host2", "80"},
	} {
		if container, port, found := CutPort(text); !found || [2]string{container, port} != want {
			t.Errorf("%s: got %q, %q, %t, want %q", text, container, port, found, want)
		}
	}
	for _, text := range []string{
		"", "80", ":80", "db", "db:", "db:http", "fd00::1", "fd00::1:80", "::1", "[fd00::1]", "::ffff:10.2.1.1", peer, "db@" + peer,
		"docker:db", "weave:expose", "netns:4026531992",
	} {
		if container, port, found := CutPort(text); found || container != text {
			t.Errorf("%q: got %q and the port %q, want no port", text, container, port)
		}
	}
}

func FuzzCutPort(f *testing.F) {
	for _, text := range []string{"db:80", "[fd00::1]:udp/53", "db@02:42:ac:11:00:02:80", "fd00::1:80"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		container, port, found := CutPort(text)
		if _, nested := unbracket(container); !found || nested {
			return
		}
		if c, p, _ := CutPort(JoinPort(container, port)); c != container || p != port {
			t.Errorf("%q is %q and %q, but %q and %q after JoinPort", text, container, port, c, p)
		}
	})
}

func TestCutHost(t *testing.T) {
	for text, want := range map[string][2]string{"web@two": {"web", "two"}, "a@b@two": {"a", "b@two"}, "web": {"web"}, "@two": {"@two"}, "web@": {"web@"}} {
		if name, host, found := CutHost(text); [2]string{name, host} != want || found != (want[1] != "") {
			t.Errorf("%s: got %q, %q, %t, want %q", text, name, host, found, want)
		}
	}
}

func TestAtHost(t *testing.T) {
	nicknames := []string{"one", "anna@one:6793", "bob@two"}
	for text, want := range map[string]string{
		"web@one": "web [one]", "a@b@one": "a@b [one]", "web@anna@one:6793": "web [anna@one:6793]", "web@bob@two": "web [bob@two]",
		"web@two": "web [bob@two]", "web@three": "web@three []", "web": "web []", "@one": "@one []",
	} {
		name, there := AtHost(text, nicknames, func(nickname string) (string, string) { return "", nickname })
		if got := fmt.Sprint(name, " ", there); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestServiceSpellings(t *testing.T) {
	for text, want := range map[string]string{"80/tcp": "tcp/80", "tcp/80": "tcp/80", "http/80/tcp": "http/tcp/80", "http/tcp/80": "http/tcp/80"} {
		if s, err := ParseService(text); err != nil || s.String() != want {
			t.Errorf("%s: got %s, %v, want %s", text, s, err, want)
		}
	}
}

// The targets of an import are outside the network, and so on none of its hosts.
func TestImportTakesNoHost(t *testing.T) {
	for _, imported := range []bool{false, true} {
		s := PortService{Proto: "tcp", Port: 80, Import: imported, Targets: []string{"web@two:80"}}
		_, published := ParsePublication("80:web@two:80", imported)
		if err := s.Complete(); (err != nil) != imported || (published != nil) != imported {
			t.Errorf("imported %t: got %v and %v, want errors only for an import", imported, err, published)
		}
	}
}

func TestServiceAsTarget(t *testing.T) {
	for text, want := range map[string]string{"80:shop/db:5432": "80 [shop/db:5432]", "53:shop/dns@two:53/udp": "53/udp [shop/dns@two:53]", "80:a/b/c:1": "", "80:db/1:1": ""} {
		got := ""
		if p, err := ParsePublication(text, false); err == nil {
			got = fmt.Sprint(p.ServiceID, " ", p.Targets)
		}
		if _, err := ParsePublication(text, true); got != want || err == nil {
			t.Errorf("%s: got %q, want %q, and an error for an import: %v", text, got, want, err)
		}
	}
}
