package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
)

// An order sorts rows. Numbers descend and names ascend.
type order string

const (
	byRate order = "rate"
	byRTT  order = "rtt"
	byLoss order = "loss"
	byName order = "name"
)

var orders = []order{byRate, byRTT, byLoss, byName}

// load returns the number that byRate compares. Received traffic counts a little less, or the two ends of a transfer would swap places with
// every survey.
func load(r api.Rate) float64 { return float64(r.Sent) + 0.9*float64(r.Received) }

func (o order) compare(a, b *row) int {
	var c int
	switch o {
	case byRate:
		c = cmp.Compare(load(b.rate), load(a.rate))
	case byRTT:
		c = cmp.Compare(b.rtt, a.rtt)
	case byLoss:
		c = cmp.Compare(b.loss, a.loss)
	}
	if c != 0 {
		return c
	}
	if o != byName && a.problem != b.problem { // a link that is down has no rate, and would be last
		if a.problem {
			return -1
		}
		return 1
	}
	return cmp.Or(strings.Compare(a.texts[0], b.texts[0]), strings.Compare(a.texts[1], b.texts[1]), strings.Compare(a.id, b.id))
}

// A mode says what the screen shows and where keys go.
type mode int

const (
	browsing mode = iota
	filtering
	showingDetails
	showingHelp
)

// Options are the initial settings of a Model.
type Options struct {
	View   string // "" is the first view that Sort applies to
	Sort   string // "" is by rate
	Filter string
	Colour bool
}

// Model is the state of `weave top`.
type Model struct {
	colour   bool
	view     int
	order    order
	reversed bool
	filter   string
	mode     mode
	paused   bool
	unread   string // the start of a key

	latest, shown api.Survey // they differ while paused
	fault         string     // why no surveys arrive
	problems      []row      // of shown
	rows          []*row     // of the view, filtered and sorted
	widths        []int      // of the view's texts

	chosen         string // ID of the row that the cursor follows; "" keeps the cursor's position
	cursor, offset int    // indexes of the selected row and of the first on the screen
	scroll         int    // first line of the details or the help
	page           int    // rows on the screen
}

// New returns a model without a survey. Its errors are for users.
func New(o Options) (*Model, error) {
	m := &Model{colour: o.Colour, order: cmp.Or(order(o.Sort), byRate), filter: o.Filter, page: 1}
	if !slices.Contains(orders, m.order) {
		return nil, fmt.Errorf("invalid order %q, should be rate, rtt, loss or name", o.Sort)
	}
	m.view = slices.IndexFunc(views, func(v view) bool { return v.name == o.View || o.View == "" && v.sorts(m.order) })
	switch {
	case m.view < 0:
		return nil, fmt.Errorf("invalid view %q, should be containers, links, hosts, clients or problems", o.View)
	case o.Sort != "" && !views[m.view].sorts(m.order):
		return nil, fmt.Errorf("%s cannot be sorted by %s; choose another order, or the view links", o.View, o.Sort)
	}
	return m, nil
}

// Update passes the model a new survey, which it keeps.
func (m *Model) Update(s api.Survey) {
	m.latest, m.fault = s, ""
	if !m.paused {
		m.shown, m.problems = s, problemRows(s)
		m.arrange()
	}
}

// Fail tells the model why no surveys arrive. It shows the reason above the last survey, until the next Update.
func (m *Model) Fail(reason string) { m.fault = reason }

// effectiveOrder returns the chosen order, or the view's own if it lacks that column.
func (m *Model) effectiveOrder() order {
	for _, o := range []order{m.order, byRate} {
		if views[m.view].sorts(o) {
			return o
		}
	}
	return byName
}

// arrange builds, filters, sorts and measures the rows of the view, and puts the cursor back on its row.
func (m *Model) arrange() {
	all, words := views[m.view].rows(m.shown), strings.Fields(strings.ToLower(m.filter))
	m.rows, m.widths = make([]*row, 0, len(all)), make([]int, len(views[m.view].columns))
	for i := range all {
		r := &all[i]
		for j, text := range r.texts {
			r.texts[j] = render.OneLine(text)
		}
		if !r.contains(words) {
			continue
		}
		for j, text := range r.texts {
			m.widths[j] = max(m.widths[j], textWidth(text))
		}
		m.rows = append(m.rows, r)
	}
	slices.SortFunc(m.rows, m.effectiveOrder().compare)
	if m.reversed {
		slices.Reverse(m.rows)
	}
	if at := slices.IndexFunc(m.rows, func(r *row) bool { return r.id == m.chosen }); at >= 0 {
		m.cursor = at
	}
	m.cursor = max(0, min(m.cursor, len(m.rows)-1))
}

// contains reports whether the row's texts contain all words, which are in lower case.
func (r *row) contains(words []string) bool {
	if len(words) == 0 {
		return true
	}
	text := strings.ToLower(strings.Join(r.texts, " "))
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// rearrange is arrange with the cursor on the first row.
func (m *Model) rearrange() {
	m.chosen, m.cursor = "", 0
	m.arrange()
}

// An Action is what a key asks of the terminal's owner. A greater action makes the lesser ones unnecessary.
type Action int

// The actions.
const (
	Continue Action = iota
	Redraw          // draw every line again
	Suspend         // stop the job
	Quit
)

// Type passes the model input from a terminal in raw mode.
func (m *Model) Type(input string) (action Action) {
	for m.unread += input; m.unread != ""; {
		k, length := nextKey(m.unread)
		if length == 0 {
			break
		}
		m.unread = m.unread[length:]
		action = max(action, m.press(k))
	}
	return action
}

func (m *Model) press(k key) Action {
	switch {
	case k == ctrlC || k == ctrlQuit:
		return Quit
	case k == ctrlZ:
		return Suspend
	case k == ctrlL:
		return Redraw
	case m.mode == filtering && k >= 0:
		m.edit(k)
	case m.mode >= showingDetails && slices.Contains([]key{'q', keyEscape, '\r', '\n', keyBackspace, '?', 'h'}, k):
		m.mode = browsing
	case k == 'q' || k == 'Q':
		return Quit
	case !m.move(k):
		m.command(k)
	}
	return Continue
}

const maxFilter = 200 // bytes

// edit applies a key to the filter.
func (m *Model) edit(k key) {
	switch {
	case k == '\r' || k == '\n':
		m.mode = browsing
		return
	case k == keyEscape:
		m.mode, m.filter = browsing, ""
	case k == keyBackspace || k == ctrlH:
		_, length := utf8.DecodeLastRuneInString(m.filter)
		m.filter = m.filter[:len(m.filter)-length]
	case k == ctrlU:
		m.filter = ""
	case unicode.IsPrint(rune(k)) && len(m.filter) < maxFilter:
		m.filter += string(rune(k))
	default:
		return
	}
	m.rearrange()
}

// move applies a key that moves the cursor or scrolls. It reports false for other keys.
func (m *Model) move(k key) bool {
	const far = 1 << 30
	step, moves := map[key]int{
		keyUp: -1, 'k': -1, keyDown: 1, 'j': 1, keyPageUp: -m.page, ctrlB: -m.page, keyPageDown: m.page, ctrlF: m.page,
		ctrlU: -(m.page + 1) / 2, ctrlD: (m.page + 1) / 2, keyHome: -far, 'g': -far, keyEnd: far, 'G': far,
	}[k]
	switch {
	case !moves:
	case m.mode >= showingDetails:
		m.scroll = max(0, min(m.scroll+step, far)) // Render knows the end
	case step == -far:
		m.chosen, m.cursor = "", 0
	case len(m.rows) > 0:
		m.cursor = max(0, min(m.cursor+step, len(m.rows)-1))
		m.chosen = m.rows[m.cursor].id
	}
	return moves
}

// command applies a key that changes what is shown.
func (m *Model) command(k key) {
	switch k {
	case '\t', keyRight:
		m.show((m.view + 1) % len(views))
	case keyBackTab, keyLeft:
		m.show((m.view + len(views) - 1) % len(views))
	case '1', '2', '3', '4', '5':
		m.show(int(k - '1'))
	case 'r':
		m.sort(byRate)
	case 't':
		m.sort(byRTT)
	case 'l':
		m.sort(byLoss)
	case 'n':
		m.sort(byName)
	case 's', '>':
		m.sort(m.nextOrder(1))
	case '<':
		m.sort(m.nextOrder(len(orders) - 1))
	case 'R', 'I':
		m.mode, m.reversed = browsing, !m.reversed
		m.rearrange()
	case '/':
		m.mode = filtering
	case keyEscape:
		m.filter = ""
		m.rearrange()
	case ' ', 'p', 'P':
		if m.paused = !m.paused; !m.paused {
			m.shown, m.problems = m.latest, problemRows(m.latest)
			m.arrange()
		}
	case '\r', '\n':
		if len(m.rows) > 0 {
			m.mode, m.scroll, m.chosen = showingDetails, 0, m.rows[m.cursor].id
		}
	case '?', 'h':
		m.mode, m.scroll = showingHelp, 0
	}
}

func (m *Model) show(view int) {
	m.mode, m.view = browsing, view
	m.rearrange()
}

// sort chooses an order. If the view lacks that column, it shows the links, which have all.
func (m *Model) sort(o order) {
	if !views[m.view].sorts(o) {
		m.view = linksView
	}
	m.order, m.reversed = o, false
	m.show(m.view)
}

// nextOrder returns the next order of the view, counting in steps.
func (m *Model) nextOrder(step int) order {
	for at := slices.Index(orders, m.effectiveOrder()) + step; ; at += step {
		if o := orders[at%len(orders)]; views[m.view].sorts(o) {
			return o
		}
	}
}

// Data returns the rows of the view for JSON.
func (m *Model) Data() []any {
	data := make([]any, len(m.rows))
	for i, r := range m.rows {
		_, data[i] = r.describe()
	}
	return data
}

// Omissions says which hosts are missing from the view, and why.
func (m *Model) Omissions() (reasons []string) {
	for _, h := range m.shown.Hosts {
		if h.Silent != "" && m.view != hostsView && m.view != problemsView {
			reasons = append(reasons, h.Silent)
		}
	}
	return reasons
}
