package render

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"text/template"
	"time"
)

// With --public-status anybody may send a template to the read-only address, so its time and memory are limited.
const (
	maxTemplate  = 16 << 10 // bytes of a template
	maxOutput    = 64 << 20 // bytes it writes
	maxText      = 1 << 20  // bytes of the texts given to one function call
	maxArguments = 16       // of one function call
	templateTime = 5 * time.Second
)

var (
	errTemplateSize = errors.New("template is longer than 16 KiB")
	errTemplateTime = errors.New("template takes too long")
	errOutputSize   = errors.New("template writes too much")
	errTooMuch      = errors.New("too many or too long arguments")
	// wideFormat matches formats that can pad to a large width or use an argument twice.
	wideFormat = regexp.MustCompile(`[*\[]|[0-9]{4}`)
)

// Template executes a caller's template. If ctx ends first, it returns the cause.
func Template(ctx context.Context, text string, data any) (string, error) {
	if len(text) > maxTemplate {
		return "", errTemplateSize
	}
	ctx, cancel := context.WithTimeoutCause(ctx, templateTime, errTemplateTime)
	defer cancel()
	t, err := template.New("format").Funcs(templateFuncs).Parse(text)
	if err != nil {
		return "", err
	}
	var out limited
	if err := executeGuarded(ctx, t, &out, data); err != nil {
		return "", err
	}
	return out.String(), nil
}

// templateFuncs adds json, and limits the arguments of the standard functions that build strings.
var templateFuncs = template.FuncMap{
	"json": func(args ...any) (string, error) {
		if len(args) != 1 {
			return "", fmt.Errorf("json takes one argument, not %d", len(args))
		}
		if text, ok := args[0].(string); ok && len(text) > maxText {
			return "", errTooMuch
		}
		text, err := json.Marshal(args[0])
		return Visible(string(text)), err
	},
	"print":    bounded(fmt.Sprint),
	"println":  bounded(fmt.Sprintln),
	"html":     bounded(template.HTMLEscaper),
	"js":       bounded(template.JSEscaper),
	"urlquery": bounded(template.URLQueryEscaper),
	"printf": func(args ...any) (string, error) {
		if len(args) == 0 {
			return "", errors.New("printf needs a format")
		}
		format, ok := args[0].(string)
		if !ok {
			return "", fmt.Errorf("the format of printf is a %T, should be a string", args[0])
		}
		if wideFormat.MatchString(format) {
			return "", errTooMuch
		}
		return bounded(func(args ...any) string { return fmt.Sprintf(format, args...) })(args[1:]...)
	},
}

// bounded refuses calls whose result could be long.
func bounded(f func(args ...any) string) func(args ...any) (string, error) {
	return func(args ...any) (string, error) {
		total := 0
		for _, arg := range args {
			if text, ok := arg.(string); ok {
				total += len(text)
			}
		}
		if len(args) > maxArguments || total > maxText {
			return "", errTooMuch
		}
		return f(args...), nil
	}
}

// limited is a strings.Builder that refuses to grow without bound.
type limited struct{ strings.Builder }

func (l *limited) Write(p []byte) (int, error) {
	if l.Len()+len(p) > maxOutput {
		return 0, errOutputSize
	}
	return l.Builder.Write(p)
}
