package top

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
)

func sample() api.Survey {
	container := func(name, address string, sent uint64) api.Interface {
		return api.Interface{ID: "id-" + name, Name: name, Network: "weave", Addresses: []netip.Prefix{netip.MustParsePrefix(address)}, Rate: api.Rate{Sent: sent, Received: sent / 10}}
	}
	up := api.StateEstablished
	return api.Survey{
		Self: "01",
		Hosts: []api.Host{
			{
				Name: "01", NickName: "ash", Version: "1.2", Rate: api.Rate{Sent: 12_340_000},
				Containers: []api.Interface{container("cache", "10.32.0.1/12", 0), container("web", "10.32.0.2/12", 12_340_000)},
				Names:      []api.HostedName{{Name: "web.weave.local", Owner: "id-web"}},
				Links: []api.Link{
					{Peer: "02", NickName: "birch", State: up, Path: "kernel", Encryption: "ipsec", RTT: 0.25, Rate: api.Rate{Sent: 12_340_000}},
					{Peer: "03", NickName: "cedar", State: up, Path: "relayed", Encryption: "aes", RTT: 80, Loss: 2, Problem: "no answer by UDP"},
				},
				Clients: map[string]api.Rate{"phone": {Sent: 8000}},
			},
			{
				Name: "02", NickName: "birch", Version: "1.2", Containers: []api.Interface{container("数据库", "10.40.0.1/12", 999)},
				Links: []api.Link{{Peer: "01", NickName: "ash", State: up, Path: "kernel", Encryption: "ipsec", RTT: 0.3, Loss: 9}},
			},
			{Name: "03", NickName: "cedar", Silent: "cedar runs an earlier release"},
		},
		Clients: []api.ClientStatus{{Name: "laptop", State: api.ClientOffline}, {Name: "phone", State: api.ClientConnected, Host: "ash"}},
	}
}

func model(t testing.TB, o Options, s api.Survey) *Model {
	t.Helper()
	m, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	m.Update(s)
	return m
}

var styles = regexp.MustCompile("\x1b\\[[0-9;]*m")

// plain returns a screen without styles and trailing spaces.
func plain(lines []string) string {
	text := styles.ReplaceAllString(strings.Join(lines, "\n"), "")
	return regexp.MustCompile(`(?m) +$`).ReplaceAllString(text, "")
}

func TestScreens(t *testing.T) {
	for _, c := range []struct {
		keys          string
		width, height int
		want          string
	}{
		{"", 80, 9, `
weave top  3 hosts, 3 interfaces, 12.3M bit/s between hosts
! 2 problems: ash: link to cedar: no answer by UDP
 1 containers  2 links  3 hosts  4 clients  5 problems
  CONTAINER  HOST   NETWORK  ADDRESS     SENT↓   RECV↓  NOTE
  web        ash    weave    10.32.0.2   12.3M   1.23M
  数据库     birch  weave    10.40.0.1     999      99
  cache      ash    weave    10.32.0.1       0       0

1/3  ? help  q quit  Tab view  / filter  s sort  p pause  Enter details`},
		{"t", 90, 8, `
weave top  3 hosts, 3 interfaces, 12.3M bit/s between hosts
! 2 problems: ash: link to cedar: no answer by UDP
 1 containers  2 links  3 hosts  4 clients  5 problems
  FROM   TO     PATH     ENCRYPTION    SENT    RECV    RTT↓    LOSS  NOTE
! ash    cedar  relayed  aes              0       0  80.0ms      2%  no answer by UDP
  birch  ash    kernel   ipsec            0       0  0.30ms      9%
  ash    birch  kernel   ipsec        12.3M       0  0.25ms      0%
1/3  ? help  q quit  Tab view  / filter  s sort  p pause  Enter details`},
		{"tp/ked\x7f", 40, 7, `
PAUSED  3 hosts, 3 interfaces, 12.3M bi…
! 2 problems: ash: link to cedar: no an…
 1  2 links  3  4  5
  FROM   TO       SENT    RECV    RTT↓
  birch  ash         0       0  0.30ms
  ash    birch   12.3M       0  0.25ms
/ke_`},
		{"\r", 60, 11, `
weave top  3 hosts, 3 interfaces, 12.3M bit/s between hosts
! 2 problems: ash: link to cedar: no answer by UDP
 1 containers  2 links  3 hosts  4 clients  5 problems
  Container: web
         ID: id-web
       Host: ash
    Network: weave
  Addresses: 10.32.0.2/12
      Names: web.weave.local
       Rate: sends 12.3M, receives 1.23M bit/s
Esc back  ↑↓ scroll`},
	} {
		m := model(t, Options{}, sample())
		m.Type(c.keys)
		if diff := cmp.Diff(c.want[1:], plain(m.Render(c.width, c.height))); diff != "" {
			t.Errorf("after %q (-want +got):\n%s", c.keys, diff)
		}
	}
}

// state describes the view and its rows, with the cursor as *.
func state(m *Model) string {
	text := views[m.view].name + ":"
	for i, r := range m.rows {
		text += " " + r.texts[0]
		if m.view == linksView {
			text += ">" + r.texts[1]
		}
		if i == m.cursor {
			text += "*"
		}
	}
	return text
}

func TestKeys(t *testing.T) {
	const first, second, last = "containers: web* 数据库 cache", "containers: web 数据库* cache", "containers: web 数据库 cache*"
	for want, inputs := range map[string][]string{
		first:                                   {"", "k", "jk", "j\x1b[A", "G\x1b[H", "G\x1b[1~", "Gg", "G\x1b[5~", "/x\x1b", "/x\r\x1b", "/x\x7f", "/xy\x15", "\x1b[1;5B", "ss", "21"},
		second:                                  {"j", "\x1b[B", "\x1bOB", "Gk", "/\x1b[B", "j\rj\x1b", "j?Gq"},
		last:                                    {"jjjj", "G", "\x1b[F", "\x1b[4~", "\x1b[6~", "\x06"},
		"containers: cache* 数据库 web":            {"R", "I"},
		"containers: cache* web 数据库":            {"n", "s", "<", "Rn"},
		"containers: web* cache":                {"/ASH", "/10.32\r"},
		"containers: cache*":                    {"/ash cac"},
		"containers: 数据库*":                      {"/据", "/据库\x7f"},
		"containers:":                           {"/q", "/q\r\rjG"},
		"links: ash>birch* ash>cedar birch>ash": {"2", "\t", "\x1b[C", "tr"},
		"links: ash>cedar* birch>ash ash>birch": {"t", "2s"},
		"links: birch>ash* ash>cedar ash>birch": {"l", "2>>"},
		"hosts: birch* ash cedar":               {"3l"},
		"clients: phone* laptop":                {"4", "t4"},
		"problems: ash* cedar":                  {"5", "\x1b[Z", "\x1b[D", "5s"},
	} {
		for _, input := range inputs {
			m := model(t, Options{}, sample())
			m.Render(80, 24)
			if action := m.Type(input); action != Continue || state(m) != want {
				t.Errorf("after %q: %s and action %d, want %s", input, state(m), action, want)
			}
		}
	}
}

func TestActions(t *testing.T) {
	for input, want := range map[string]Action{
		"q": Quit, "\x03": Quit, "/a\x03": Quit, "?\x03": Quit, "?qq": Quit, "\x1b[21~": Quit, "\x1b[1\x03": Quit, "\x1a": Suspend, "\x0c": Redraw, "\x1b": Continue,
	} {
		if got := model(t, Options{}, sample()).Type(input); got != want {
			t.Errorf("%q: action %d, want %d", input, got, want)
		}
	}
}

func TestKeysInPieces(t *testing.T) {
	m := model(t, Options{}, sample())
	for _, piece := range []string{"/\xe6", "\x8d", "\xae\x1b[", "6", "~"} {
		m.Type(piece)
	}
	if m.filter != "据" {
		t.Errorf("the filter is %q", m.filter)
	}
}

func TestUpdates(t *testing.T) {
	busy, gone := sample(), sample()
	busy.Hosts[0].Containers[0].Rate.Sent = 1e9
	gone.Hosts[1].Containers = nil
	for _, c := range []struct {
		before string
		next   api.Survey
		after  string
		want   string
	}{
		{"", busy, "", "containers: cache* web 数据库"},
		{"j", busy, "", "containers: cache web 数据库*"},
		{"j", gone, "", "containers: web cache*"},
		{"G", api.Survey{}, "", "containers:"},
		{" ", busy, "21", "containers: web* 数据库 cache"},
		{"p", busy, "p", "containers: cache* web 数据库"},
	} {
		m := model(t, Options{}, sample())
		m.Type(c.before)
		m.Update(c.next)
		if m.Type(c.after); state(m) != c.want {
			t.Errorf("%q, an update, %q: %s, want %s", c.before, c.after, state(m), c.want)
		}
	}
	m := model(t, Options{}, sample())
	shows := func(want string) {
		t.Helper()
		if got := plain(m.Render(80, 24)); !strings.Contains(got, want) {
			t.Errorf("the screen lacks %q:\n%s", want, got)
		}
	}
	m.Type("j\r")
	m.Fail("weave is restarting.")
	shows("! Out of date: weave is restarting.")
	shows("Container: 数据库")
	m.Update(gone)
	shows("! 2 problems")
	shows("This row is gone.")
}

func TestOptions(t *testing.T) {
	for o, want := range map[Options]string{
		{Sort: "rtt"}:                   "links: ash>cedar* birch>ash ash>birch",
		{View: "hosts", Sort: "name"}:   "hosts: ash* birch cedar",
		{Filter: "birch"}:               "containers: 数据库*",
		{View: "pods"}:                  `invalid view "pods", should be containers, links, hosts, clients or problems`,
		{Sort: "size"}:                  `invalid order "size", should be rate, rtt, loss or name`,
		{View: "clients", Sort: "loss"}: "clients cannot be sorted by loss; choose another order, or the view links",
	} {
		m, err := New(o)
		got := fmt.Sprint(err)
		if err == nil {
			m.Update(sample())
			got = state(m)
		}
		if got != want {
			t.Errorf("%+v: %s, want %s", o, got, want)
		}
	}
}

func TestOnce(t *testing.T) {
	m := model(t, Options{View: "hosts"}, sample())
	want := `
HOST   VERSION  CONTAINERS  LINKS   SENT  RECV     RTT  LOSS  NOTE
ash    1.2      2           2/2    12.3M     0  80.0ms    2%  link to cedar: no answer by UDP
cedar  -        -           -          0     0       -     -  cedar runs an earlier release
birch  1.2      1           1/1        0     0  0.30ms    9%
`
	if diff := cmp.Diff(want[1:], m.Table()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for o, want := range map[Options]string{
		{View: "links", Filter: "nothing"}: `[]`,
		{View: "links", Filter: "relayed"}: `[{"Host":"ash","Peer":"03","NickName":"cedar","State":"established","Path":"relayed","Encryption":"aes",` +
			`"RTT":80,"Loss":2,"Rate":{"Sent":0,"Received":0},"Problem":"no answer by UDP"}]`,
	} {
		m := model(t, o, sample())
		if got, err := json.Marshal(m.Data()); err != nil || string(got) != want {
			t.Errorf("%+v: %s, %v", o, got, err)
		}
		if got := m.Omissions(); !slices.Equal(got, []string{"cedar runs an earlier release"}) {
			t.Errorf("omissions: %q", got)
		}
	}
}

func TestColour(t *testing.T) {
	for _, colour := range []bool{false, true} {
		screen := strings.Join(model(t, Options{View: "links", Colour: colour}, sample()).Render(80, 24), "\n")
		if regexp.MustCompile("[[;]3[0-9][;m]").MatchString(screen) != colour || !strings.Contains(screen, "! ash") {
			t.Errorf("with colour %v:\n%q", colour, screen)
		}
	}
}

func TestTexts(t *testing.T) {
	for bits, want := range map[uint64]string{0: "0", 999: "999", 1000: "1.00k", 9996: "10.0k", 999_499: "999k", 999_500: "1.00M", 1<<64 - 1: "18.4E"} {
		if got := bitRate(bits); got != want {
			t.Errorf("bitRate(%d) = %s, want %s", bits, got, want)
		}
	}
	for text, want := range map[string]string{"ab": "ab  ", "abcde": "abc…", "数据库": "数… ", "e\u0301e\u0301": "e\u0301e\u0301  ", "🐳": "🐳  "} {
		if got := pad(text, 4, false); got != want {
			t.Errorf("pad(%q) = %q, want %q", text, got, want)
		}
	}
	if got := wrap("one two three four five", 20, 4); !slices.Equal(got, []string{"one two three four", "    five"}) {
		t.Errorf("wrap returned %q", got)
	}
	want := []string{"one two three four …", "", `\u001b[2J`, "… and 2 more lines"}
	if got := Page("one two three four five\n\n\x1b[2J\nsix\nseven\n", 20, 4); !slices.Equal(got, want) {
		t.Errorf("Page returned %q", got)
	}
}

// Whatever the names, keys and size are, a screen has the right size and no control characters but styles.
func TestEveryScreenFits(t *testing.T) {
	keys := rapid.OneOf(rapid.String(), rapid.SampledFrom(strings.Split("1 2 3 4 5 j G \r ? / t l R p \x1b \x1b[6~", " ")))
	texts := rapid.OneOf(rapid.String(), rapid.StringMatching("[a 数\n\t\x1b\u0301]{0,60}"))
	rapid.Check(t, func(rt *rapid.T) {
		s, name := sample(), texts.Draw(rt, "name")
		h := &s.Hosts[0]
		h.NickName, h.Version, h.Containers[1].Name, h.Links[0].Reason, h.Problems, s.Clients[0].Fault = name, name, name, name, []string{name}, name
		m := model(t, Options{Colour: true}, s)
		for _, input := range rapid.SliceOfN(keys, 1, 20).Draw(rt, "keys") {
			m.Type(input)
			width, height := rapid.IntRange(1, 130).Draw(rt, "width"), rapid.IntRange(1, 30).Draw(rt, "height")
			lines := m.Render(width, height)
			if len(lines) != height {
				rt.Fatalf("%d lines, want %d", len(lines), height)
			}
			for _, line := range lines {
				if line = styles.ReplaceAllString(line, ""); textWidth(line) > width || render.OneLine(line) != line {
					rt.Fatalf("at width %d: %q", width, line)
				}
			}
		}
	})
}

// large returns a survey of 300 hosts, with 6000 containers and 6000 links.
func large() (s api.Survey) {
	for i := range 300 {
		h := api.Host{Name: fmt.Sprint(i), NickName: fmt.Sprint("host", i), Version: "1.2"}
		for j := range 20 {
			rate := api.Rate{Sent: uint64((i*20 + j) * 7919 % 6000)}
			address := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(32 + i>>8), byte(i), byte(j)}), 12)
			h.Containers = append(h.Containers, api.Interface{ID: fmt.Sprint("-", j), Name: fmt.Sprint("web", j), Network: "weave", Addresses: []netip.Prefix{address}, Rate: rate})
			h.Links = append(h.Links, api.Link{Peer: fmt.Sprint("-", j), State: api.StateEstablished, Path: "direct", RTT: 1, Rate: rate})
		}
		s.Hosts = append(s.Hosts, h)
	}
	return s
}

func TestScrolling(t *testing.T) {
	m := model(t, Options{}, large())
	m.Render(80, 25)
	for _, c := range []struct {
		keys           string
		cursor, offset int
	}{{"\x1b[6~", 20, 1}, {"k", 19, 1}, {"G", 5999, 5980}, {"\x1b[5~", 5979, 5979}, {"g", 0, 0}} {
		m.Type(c.keys)
		if screen := plain(m.Render(80, 25)); m.offset != c.offset || !strings.Contains(screen, fmt.Sprintf("\n%d/6000 ", c.cursor+1)) {
			t.Errorf("after %q the offset is %d, want %+v:\n%s", c.keys, m.offset, c, screen)
		}
	}
}

func BenchmarkUpdate(b *testing.B) {
	s := large()
	for _, v := range views {
		b.Run(v.name, func(b *testing.B) {
			m := model(b, Options{View: v.name}, s)
			for b.Loop() {
				m.Update(s)
				m.Render(200, 60)
			}
		})
	}
}
