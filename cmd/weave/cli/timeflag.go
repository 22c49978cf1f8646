package cli

import (
	"flag"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/util/spelling"
)

// A timeFlag is a cli.DurationFlag with the syntax of spelling.ParseDuration.
type timeFlag struct{ cli.DurationFlag }

// timeOption returns f as a flag that also takes days and weeks.
func timeOption(f cli.DurationFlag) cli.Flag { return &timeFlag{f} }

// Apply implements cli.Flag.
func (f *timeFlag) Apply(set *flag.FlagSet) error {
	value := timeValue{f.Value, f.DefaultText == never}
	for _, name := range f.Names() {
		set.Var(&value, name, f.Usage)
	}
	return nil
}

// A timeValue implements flag.Getter. Its text has no days, because package cli parses it again.
type timeValue struct {
	time.Duration
	endless bool // zero may be written as never
}

const never = "never"

func (v *timeValue) Get() any { return v.Duration }

func (v *timeValue) Set(text string) error {
	if v.endless && text == never {
		text = "0"
	}
	d, err := spelling.ParseDuration(text)
	if err == nil {
		v.Duration = d
	}
	return err
}
