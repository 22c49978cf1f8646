package part

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"
)

// Steps follow their stages, and then the order of the parts. Parts close in the reverse order.
func TestOrderOfParts(t *testing.T) {
	var got []string
	note := func(text string) func(context.Context) { return func(context.Context) { got = append(got, text) } }
	opener := func(name string, stages ...Stage) func(context.Context, *Part) error {
		return func(ctx context.Context, p *Part) error {
			for _, s := range stages {
				p.Do(s, note(fmt.Sprint(name, s)))
			}
			p.Close = func() { note("close " + name)(ctx) }
			return nil
		}
	}
	d := &Daemon{Log: slog.New(slog.DiscardHandler)}
	err := d.Open(t.Context(), Always("", opener("a", Answer, Decide)), If(false, "", opener("absent", Carry)), Always("", opener("b", Carry, Decide)))
	d.All.Run(t.Context(), &errgroup.Group{}, Carry, Answer)
	d.All.Close()
	if want := []string{"b0", "a1", "b1", fmt.Sprint("a", Answer), "close b", "close a"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
