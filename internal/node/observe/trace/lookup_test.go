package trace

import (
	"fmt"
	"os"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"
	"golang.org/x/time/rate"
)

// fakeServers answers for r. The server ::1 knows some names, ::2 knows none, ::3 refuses, and the others are silent.
func fakeServers(r resolver) exchange {
	return func(server int, q *mdns.Msg) (*mdns.Msg, error) {
		name, at := q.Question[0].Name, r.servers[server].String()
		data := map[string]string{"db.": "A 10.0.0.1", "db.corp.": "A 10.0.0.2", "db.six.": "AAAA fd00::1"}[name]
		switch {
		case at == "::3":
			return new(mdns.Msg).SetRcode(q, mdns.RcodeRefused), nil
		case at != "::1" && at != "::2", name == "db.dead.":
			return nil, os.ErrDeadlineExceeded
		case at == "::2" || data == "":
			return new(mdns.Msg).SetRcode(q, mdns.RcodeNameError), nil
		}
		m := new(mdns.Msg).SetReply(q)
		if record, _ := mdns.NewRR(name + " " + data); record.Header().Rrtype == q.Question[0].Qtype {
			m.Answer = append(m.Answer, record)
		}
		return m, nil
	}
}

func TestResolver(t *testing.T) {
	for conf, want := range map[string]string{
		"":                                 "127.0.0.1 [] does not answer",
		"nameserver ::1":                   "::1 [10.0.0.1] ",
		"nameserver ::1|search other corp": "::1 [10.0.0.2] ",
		"nameserver ::1|search corp|options ndots:0":   "::1 [10.0.0.1] ",
		"nameserver ::1|search dead corp":              "::1 [10.0.0.1] ",
		"nameserver ::1|search six":                    "::1 [fd00::1] ",
		"nameserver ::2|nameserver ::1":                "::2 [] does not know the name",
		"nameserver ::4|nameserver ::3|nameserver ::1": "::1 [10.0.0.1] ",
		"nameserver ::3":                               "::3 [] answers REFUSED",
	} {
		r := parseResolver(strings.ReplaceAll(conf, "|", "\n"))
		l := r.resolve("db", fakeServers(r))
		if got := fmt.Sprintf("%s %s %s", l.Server, l.Addresses, l.Failure); got != want {
			t.Errorf("with %q: got %q, want %q", conf, got, want)
		}
	}
}

const someHosts = "#10.0.0.1 db\n10.0.0.2 web # db\n10.0.0.3\tother DB\nnone db\n10.0.0.4 db2\nfd00::1 db"

func TestFindInHosts(t *testing.T) {
	if got, want := fmt.Sprint(findInHosts(someHosts, "db")), "[10.0.0.3 fd00::1]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzContainerFiles(f *testing.F) {
	f.Add(someHosts)
	f.Add("nameserver ::1\nsearch . a..b\noptions ndots:-1 attempts:")
	f.Fuzz(func(t *testing.T, text string) {
		findInHosts(text, "db")
		r := parseResolver(text)
		if l := r.resolve("db", fakeServers(r)); !l.Server.IsValid() || (l.Failure == "") == (l.Addresses == nil) {
			t.Errorf("got %+v, want a server with addresses or a failure", l)
		}
	})
}

func TestLookUpRefuses(t *testing.T) {
	tracer := &Tracer{searches: rate.NewLimiter(0, 0)}
	for name, want := range map[string]string{"db.back.": "too many traces", "": "no host name", "a b": "no host name", strings.Repeat("a.", 200): "no host name"} {
		if _, err := tracer.lookUp(t.Context(), lookupRequest{Name: name}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", name, err, want)
		}
	}
}
