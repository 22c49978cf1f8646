package render

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"text/template"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/internal/testing/area"
)

type sampleItem struct {
	Name  string
	Port  uint16
	Loss  float64
	Empty []string
}

type sample struct {
	sampleEmbedded
	Ready  bool
	List   []sampleItem
	Any    map[string]any
	Counts map[string]int
	Ptr    *sampleItem
	Nil    *sampleItem
	When   time.Time
	hidden int
}

type sampleEmbedded struct{ NickName string }

func newSample() sample {
	return sample{
		sampleEmbedded: sampleEmbedded{"nick"}, Ready: true, Counts: map[string]int{"b": 2, "a": 1}, hidden: 1,
		List: []sampleItem{{"one", 1, 0.5, nil}, {"two <b>", 2, 0, []string{"x"}}, {"three", 3, 1, nil}},
		Any:  map[string]any{"name": "fastdp", "mtu": 1376, "encrypted": true, "none": nil},
		Ptr:  &sampleItem{Name: "pointed"}, When: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
	}
}

// sampleTemplates must give the same result with and without the limits of Template.
var sampleTemplates = []string{
	`plain`, `{{.Ready}} {{.NickName}} {{.List}} {{.Counts}} {{.Any}} {{.Any.nothing}} {{.Any.none}}`, `{{.}}`, `{{.Ptr}} {{.Ptr.Name}} {{.Nil}}`,
	`{{.Nil.Name}}`, `{{.Nonsense}}`, `{{.hidden}}`, `{{.Ready.X}}`, `{{.Counts.a}}{{.Counts.c}}`, `{{.When}} {{.When.Unix}} {{.When.Format "15:04"}} {{.When.UTC.Year}}`,
	`{{range .List}}{{.Name}}:{{.Port}},{{else}}none{{end}}`, `{{range $i, $e := .List}}{{$i}}{{$e.Name}}{{$.NickName}}{{end}}`, `{{range $e := .List}}{{$e.Loss}} {{end}}`,
	`{{range $k, $v := .Counts}}{{$k}}={{$v}};{{end}}`, `{{range .Nil}}x{{else}}nothing{{end}}`, `{{range 3}}{{.}}{{end}}`, `{{range $i := 2}}{{$i}}{{end}}`, `{{range .Ready}}{{end}}`,
	`{{range .List}}{{if eq .Name "one"}}{{continue}}{{end}}{{.Name}}{{break}}{{end}}`, `{{range .List}}{{range .Empty}}{{.}}{{break}}{{end}}-{{end}}`,
	`{{if .Ready}}yes{{else}}no{{end}}`, `{{if not .Ready}}a{{else if .Any}}b{{end}}`, `{{with .Ptr}}{{.Name}}{{end}}`, `{{with .Nil}}x{{else with .Ptr}}{{.Name}}{{end}}`,
	`{{with $x := .NickName}}{{$x}}{{.}}{{end}}`, `{{$x := 1}}{{range .List}}{{$x = .Port}}{{end}}{{$x}}`, `{{$x := 1}}{{if true}}{{$x := 2}}{{$x}}{{end}}{{$x}}`,
	`{{eq .NickName "nick"}} {{eq 1 2 1}} {{ne 1 2}} {{lt 1 2}} {{le "a" "a"}} {{gt 1.5 1.0}} {{ge 1 2}}`, `{{range .List}}{{eq .Port 2}}{{gt .Port 1}}{{lt 1 .Port}}{{end}}`,
	`{{eq 1 "a"}}`, `{{lt 1 1.5}}`, `{{eq .Any.none nil}}`, `{{eq .Nil nil}}{{ne .Ptr nil}}`, `{{eq .Ready true}}`, `{{eq .List .List}}`, `{{lt .Ready true}}`, `{{eq}}`, `{{eq 1}}`,
	`{{and .Ready .NickName}} {{or .Nil .NickName}} {{and 0 .Nil.Name}} {{or 1 .Nil.Name}} {{1 | and 2}} {{0 | or 0}}`,
	`{{len .List}} {{len .NickName}} {{len .Any}} {{len 3}}`, `{{index .List 1}} {{index .Any "mtu"}} {{index .Counts "zz"}} {{(index .List 0).Name}}`,
	`{{index .List 9}}`, `{{index .List "a"}}`, `{{index .Any 1}}`, `{{index .NickName 0}}`, `{{slice .NickName 1 3}} {{slice .NickName 2}} {{len (slice .List 1)}}`, `{{slice .NickName 3 1}}`,
	`{{printf "%s-%03d" .NickName 7}} {{"x" | printf "%q"}} {{print 1 2 "a" "b" 3}} {{println "a" 1}}`, `{{printf "%v" .Any.nothing}}`,
	`{{html "<a>"}} {{js "it's"}} {{urlquery "a b"}} {{"<" | html | len}}`, `{{(print .NickName "x") | printf "%s%s" "y"}}`,
	`{{define "a"}}[{{.}}]{{end}}{{template "a" .NickName}}{{template "a"}}`, `{{block "b" .Ptr}}{{.Name}}{{end}}`, `{{template "missing"}}`,
	`{{/* nothing */}}a {{- " b " -}} c`, `{{1}} {{0x1F}} {{1e3}} {{1.5}} {{'a'}} {{1_000}} {{-3}} {{"\t"}}` + "{{`raw`}}", `{{99999999999999999999}}`,
	`{{.NickName 1}}`, `{{true 1}}`, `{{$}}`, `{{$.NickName}} {{$.List}}`, `{{not}}`, `{{len 1 2}}`, `{{nil}}`, `{{`, `{{nosuch 1}}`, `{{guard -5000}}`, ``, `{{end}}`, `{{break}}`,
	`{{range $i, $e := .Any}}{{$i}}:{{if $e}}{{$e}}{{end}} {{end}}`, `{{with .Any.nothing}}x{{else}}y{{end}}`, `{{if .Any.nothing}}x{{end}}`, `{{.Any.mtu.x}}`, `{{.Any.none.x}}`, `{{.Any.nothing.x}}`, `{{range $x := .Nil}}{{else}}{{$x}}{{end}}`,
}

func TestLikeTextTemplate(t *testing.T) {
	data := newSample()
	for _, text := range sampleTemplates {
		var want strings.Builder
		original, wantErr := template.New("t").Parse(text)
		if wantErr == nil {
			wantErr = original.Execute(&want, data)
		}
		got, err := Template(t.Context(), text, data)
		if (err == nil) != (wantErr == nil) || err == nil && got != want.String() {
			t.Errorf("%s\n got %q, %v\nwant %q, %v", text, got, err, want.String(), wantErr)
		}
	}
}

func TestTemplateErrorsSayWhere(t *testing.T) {
	_, err := Template(t.Context(), "a\n{{range .List}}{{.Port.X}}{{end}}", newSample())
	if want := `template: format:2:22: executing "format" at <.Port.X>: can't evaluate field X in type uint16`; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}

func TestTemplateEnds(t *testing.T) {
	why := errors.New("over")
	for _, text := range []string{
		`{{range 1000000000000}}{{end}}`, `{{if 0}}{{else}}{{with 1}}{{range 1000000000000}}{{continue}}{{end}}{{end}}{{end}}`,
		`{{define "a"}}{{if .}}{{template "a" slice . 1}}{{template "a" slice . 1}}{{end}}{{end}}{{template "a" printf "%99d" 1}}`,
	} {
		ctx, cancel := context.WithTimeoutCause(t.Context(), 20*time.Millisecond, why)
		if _, err := Template(ctx, text, nil); !errors.Is(err, why) {
			t.Errorf("%s: %v", text, err)
		}
		cancel()
	}
	for _, block := range []struct{ open, end string }{{}, {"{{if 1}}", "{{end}}"}, {"{{range 1}}", "{{end}}"}} {
		text := `{{define "a"}}` + strings.Repeat(block.open, 200) + `{{template "a"}}` + strings.Repeat(block.end, 200) + `{{end}}{{template "a"}}`
		if _, err := Template(t.Context(), text, nil); !errors.Is(err, errTemplateDepth) {
			t.Errorf("a template that calls itself inside %q: %v", block.open, err)
		}
	}
	if _, err := Template(t.Context(), `{{define "a"}}{{end}}{{range 5000}}{{template "a"}}{{end}}`, nil); err != nil {
		t.Errorf("calls that follow each other: %v", err)
	}
}

func TestTemplateMemory(t *testing.T) {
	area.In(t, area.Long)
	for _, text := range []string{
		`{{$s := "1"}}{{range 28}}{{$s = $.When.Format $s}}{{end}}`, // the layouts "1" and "2" both become "12"
		`{{if "1"` + strings.Repeat(" | .When.Format", 28) + `}}{{end}}`,
		`{{define "a"}}{{end}}{{template "a" ` + strings.Repeat("(.When.Format ", 28) + `"1"` + strings.Repeat(")", 28) + `}}`,
		`{{$s := "1"}}{{range 19}}{{$s = print $s $s}}{{end}}` + strings.Repeat(`{{$copy := print $s $s}}`, 200),
	} {
		data := sample{When: time.Date(2026, 12, 12, 0, 0, 0, 0, time.UTC)}
		synctest.Test(t, func(t *testing.T) { // the clock stands still, or a busy machine would reach the limit of time first
			if _, err := Template(t.Context(), text, data); !errors.Is(err, errTemplateMemory) {
				t.Errorf("%.60s: %v", text, err)
			}
		})
	}
}

// templateGen generates templates, most of which execute without an error.
type templateGen struct{ *rapid.T }

func (t templateGen) of(list ...string) string { return rapid.SampledFrom(list).Draw(t.T, "word") }

func (t templateGen) number(depth int) string {
	if depth > 0 && rapid.Bool().Draw(t.T, "length") {
		return "(len " + t.list() + ")"
	}
	return t.of("0", "1", "2", "$.Counts.a", "$.Any.mtu", "$.Ptr.Port", "(index $.List 1).Port")
}

func (t templateGen) text(depth int) string {
	if depth > 0 && rapid.Bool().Draw(t.T, "made") {
		return "(" + t.value(depth-1) + t.of(" | print", ` | printf "%v"`, " | html", ` | print "a" 1`) + ")"
	}
	return t.of(`""`, `"a"`, "$.NickName", "$.Ptr.Name", "$.Any.name", "(slice $.NickName 1)")
}

func (t templateGen) list() string {
	return t.of("$.List", "$.Counts", "$.Any", "$.Ptr.Empty", "(slice $.List 1 2)")
}

func (t templateGen) value(depth int) string {
	if depth == 0 {
		return t.of(".", "$v", "$", "$.Ready", "$.List", "$.Nil", "$.Ptr", "$.When", "$.Any.nothing", "$.Any.nothing.x", "$.Any.none", "1.5", t.number(0), t.text(0), t.list())
	}
	n, s, v := t.number(depth-1), t.text(depth-1), t.value(depth-1)
	return t.of(
		v, n, s, "(and "+v+" "+s+")", "(or "+v+" "+n+")", "("+n+" | or "+v+")", "(not "+v+")", "(eq "+n+" "+t.number(0)+" 1)", "(ne "+s+" "+t.text(0)+")",
		"(lt "+n+" 2)", "(ge "+s+` "b")`, "(eq "+t.of("$.Nil", "$.Ptr", "$.Any.none", "$.Any.nothing", "$.Ptr.Empty", "$.List", "1")+" nil)", "(index $.Any "+s+")",
	)
}

func (t templateGen) block(depth int) string {
	out := ""
	for range rapid.IntRange(1, 3).Draw(t.T, "length") {
		v := t.value(2)
		if depth == 0 {
			out += "{{" + v + "}},"
			continue
		}
		in, other := t.block(depth-1), t.block(depth-1)
		out += t.of(
			"{{"+v+"}},", "{{$v := "+v+"}}", "{{$v = "+v+"}}", `{{template "sub" `+v+"}}", `{{template "sub"}}`, "{{if "+v+"}}"+in+"{{else}}"+other+"{{end}}", "{{with "+v+"}}"+in+"{{else}}"+other+"{{end}}",
			"{{range "+t.of("", "$v :=", "$i, $v :=", "$v =")+t.of(t.list(), "$.Nil", "$.Any.nothing")+"}}"+in+t.of("", "{{break}}", "{{continue}}")+"{{else}}"+other+"{{end}}",
		)
	}
	return out
}

// The inserted checks and the bounded functions do not change the output of a template.
func TestLikeTextTemplateDrawn(t *testing.T) {
	data, all, filled := newSample(), 0, 0
	rapid.Check(t, func(t *rapid.T) {
		text := `{{define "sub"}}<{{.}}>{{end}}{{$v := 1}}` + templateGen{t}.block(2)
		all++
		var want strings.Builder
		if original, err := template.New("t").Parse(text); err != nil || original.Execute(&want, data) != nil {
			return
		}
		filled++
		got, err := Template(t.Context(), text, data)
		if err != nil || got != want.String() {
			t.Fatalf("%s\n got %q, %v\nwant %q", text, got, err, want.String())
		}
	})
	if filled < all/2 {
		t.Errorf("of %d templates only %d can be filled in", all, filled)
	}
}

// Any local user can send a template, so no template may make the daemon panic.
func FuzzTemplate(f *testing.F) {
	for _, text := range sampleTemplates {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, _ = Template(ctx, text, newSample())
	})
}

// A template is untrusted code, so its time and memory are bounded.
func TestHostileTemplates(t *testing.T) {
	expired, cancel := context.WithCancelCause(t.Context())
	cancel(errTemplateTime)
	for name, c := range map[string]struct {
		ctx  context.Context
		text string
		want error
	}{
		"endless":     {expired, `{{range 1000000000000}}{{end}}`, errTemplateTime},
		"branching":   {expired, `{{define "a"}}{{template "b"}}{{end}}{{define "b"}}{{if 1}}{{end}}{{end}}{{template "a"}}`, errTemplateTime},
		"doubling":    {t.Context(), `{{$x := "a"}}{{range 64}}{{$x = print $x $x}}{{end}}`, errTooMuch},
		"quoting":     {t.Context(), `{{$x := "\""}}{{range 64}}{{$x = json $x}}{{end}}`, errTooMuch},
		"wide":        {t.Context(), `{{printf "%999999d" 1}}`, errTooMuch},
		"given width": {t.Context(), `{{printf "%*d" 999999 1}}`, errTooMuch},
		"repeating":   {t.Context(), `{{printf "%[1]v%[1]v" .}}`, errTooMuch},
		"arguments":   {t.Context(), `{{print` + strings.Repeat(" .", 100) + `}}`, errTooMuch},
		"long":        {t.Context(), strings.Repeat("x", maxTemplate+1), errTemplateSize},
		"writing":     {t.Context(), `{{$x := printf "%999d" 1}}{{$x = print $x $x $x $x}}{{$x = print $x $x $x $x}}{{$x = print $x $x $x $x}}{{$x = print $x $x $x $x}}{{range 100000}}{{$x}}{{end}}`, errOutputSize},
	} {
		if _, err := Template(c.ctx, c.text, busyReport()); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
