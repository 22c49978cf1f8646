package netnstests

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// otherUser returns an operator whose UID no other operator of the host has.
func otherUser(t *testing.T, h *lab.Host) operator {
	t.Helper()
	if lab.Ordinary() {
		skip.Because(t, "only root can act as another user")
	}
	return userOf(t, h)
}

// getsStatus checks the HTTP status with which the operator's curl is answered.
func (o operator) getsStatus(want string, urls ...string) {
	o.t.Helper()
	for _, url := range urls {
		o.prints("curl -s -m 10 -o /dev/null -w '%{http_code}' '"+url+"'", want)
	}
}

func TestListenersServeOnlyTheOwner(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl")
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		other := otherUser(t, o.host)
		neighbour := rootOf(t, l.Hosts[1])
		private := func(base string) []string {
			return []string{base + "6784/", base + "6784/survey", base + "6784/status", base + "6782/status/dns", base + "6782/report?format=x"}
		}
		const local = "http://127.0.0.1:"
		remote := "http://" + o.host.IP + ":"

		o.does("weave launch --http-addr 0.0.0.0:6784 --status-addr 0.0.0.0:6782")
		token := path.Base(o.does("weave ui"))
		o.getsStatus("200", private(local)...)
		rootOf(t, o.host).getsStatus("200", private(local)...)
		o.getsStatus("403", private(remote)...) // a container's traffic may leave from the owner's sockets
		for base, stranger := range map[string]operator{local: other, remote: neighbour} {
			stranger.getsStatus("403", private(base)...)
			stranger.getsStatus("403", base+"6784/flows/events", base+"6784/"+token[1:]+"/", base+"6784/metrics/../status")
			stranger.does("curl -s " + base + "6782/status | grep \"weave ui.*--public-status\"")
			stranger.prints("curl -sf "+base+"6782/health", "ok")
			stranger.does("curl -sf " + base + "6782/metrics | grep ^weave_peers")
			page := base + "6784/" + token + "/"
			stranger.getsStatus("200", page, page+"ui/main.js", page+"survey", base+"6782/"+token+"/status")
		}
		if shown := o.does("weave log; weave status; weave report; curl -s " + local + "6784/survey"); strings.Contains(shown, token) {
			t.Errorf("the token is shown:\n%s", shown)
		}

		o.does("weave stop; weave launch --resume --public-status")
		o.prints("basename $(weave ui)", token)
		other.getsStatus("200", private(local)...)
		neighbour.getsStatus("200", private(remote)...)
	})
}

func TestOpenMetricsNameNothing(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl")
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	o := rootOf(t, h)
	other := otherUser(t, h)
	o.does("weave launch; weave expose; weave client add hush-laptop --endpoint " + h.IP)
	o.serves("hush-db", "word", "weave")
	o.does("weave service export 127.0.0.1:7000 hush-db:80")
	good(t, h.Policy("deny * -> * tcp 23\ndeny * -> * tcp 24\ndefault allow\n"))
	const scrape = "curl -sf http://127.0.0.1:6782/metrics"
	o.until(scrape + " | grep 'target=\"hush-db' && " + scrape + " | grep 'tcp 23'")

	open := other.does(scrape)
	for _, secret := range []string{"hush", "tcp 2", o.does("weave dns-lookup hush-db")} {
		if strings.Contains(open, secret) {
			t.Errorf("another user reads %q in:\n%s", secret, open)
		}
	}
	other.does(scrape + ` | grep 'weave_policy_packets_total{rule="default"}'`)
	const series = " | grep -cE '^weave_(policy|service)_'"
	other.prints(scrape+series, o.does(scrape+series))
	other.does("curl -sf " + o.does("weave ui") + "metrics | grep 'tcp 23'")
}

func TestProxyServesOnlyItsOwner(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl")
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	first := otherUser(t, h)
	second := otherUser(t, h)
	page := func(word string) string { return "HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\n" + word }
	get := func(scheme string, port int) string {
		return fmt.Sprintf("curl -sS --noproxy '' -x %s://127.0.0.1:%d http://web/", scheme, port)
	}
	first.launch()
	second.launch()
	first.serves("web", page("one"), "weave")
	second.serves("web", page("two"), "weave")

	first.prints("weave proxy", "127.0.0.1:1080")
	second.prints("weave proxy", "127.0.0.1:1081")
	second.prints("weave proxy 2>&1", "127.0.0.1:1081")
	bad(t, second.try("weave proxy 127.0.0.1:1080"), "address already in use")
	for _, scheme := range []string{"socks5h", "http"} {
		first.prints(get(scheme, 1080), "one")
		second.prints(get(scheme, 1081), "two")
		rootOf(t, h).prints(get(scheme, 1080), "one")
	}
	bad(t, second.try(get("socks5h", 1080)), "(2)") // not allowed
	second.does(get("http", 1080) + " -i | tr -d '\\n' | grep \"403 Forbidden.*run your own 'weave proxy'\"")

	bad(t, first.try("weave proxy 0.0.0.0:1080"), "add --public")
	first.does("weave proxy --public; weave restart")
	second.until(get("socks5h", 1080) + " | grep one")
	open, err := h.As(second.user).Dial("127.0.0.1:1080", soon)
	must(t, err)
	defer open.Close()
	_, err = io.WriteString(open, "CONNECT web:80 HTTP/1.1\r\n\r\n")
	must(t, err, open.SetDeadline(time.Now().Add(settle)))
	_, err = open.Read(make([]byte, 1))
	must(t, err)
	first.does("weave proxy")
	if _, err := io.ReadAll(open); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("another user's connection outlasts --public")
	}
	bad(t, second.try(get("socks5h", 1080)), "(2)")
}

func TestSecretsAreWrittenPrivately(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	o := otherUser(t, h)
	o.does("weave launch")
	o.serves("web", "word", "weave")
	for _, command := range []string{
		"weave backup - >out", "weave backup out", "weave invite " + h.IP + " >out", "weave ui >out",
		"weave client add laptop --endpoint " + h.IP + " >out",
		"weave capture --for 100ms web >out", "weave capture --for 100ms -w out web",
		"ln out n1.pcap; weave lab --pcap . -- true",
	} {
		o.prints("rm -f out; touch out; chmod 644 out; "+command+" && test -s out && stat -c %a out", "600")
	}
	rootOf(t, h).does("install -m 666 /dev/null " + o.dir + "/shared")
	for _, command := range []string{"backup -", "invite", "ui", "client add phone --endpoint " + h.IP, "capture --for 100ms web"} {
		bad(t, o.try("weave "+command+" >shared"), "other users could read the secret")
		o.prints("wc -c <shared", "0")
	}
}
