package cli

import (
	"flag"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/spelling"
)

// A timeFlag is a cli.DurationFlag with the syntax of spelling.ParseDuration.
type timeFlag struct{ cli.DurationFlag }

// timeOption returns f as a flag that also takes days and weeks.
func timeOption(f cli.DurationFlag) cli.Flag { return &timeFlag{f} }

// Apply implements cli.Flag.
func (f *timeFlag) Apply(set *flag.FlagSet) error {
	value := timeValue(f.Value)
	for _, name := range f.Names() {
		set.Var(&value, name, f.Usage)
	}
	return nil
}

// A timeValue implements flag.Getter. Its text has no days, because package cli parses it again, and earlier releases read saved options.
type timeValue time.Duration

func (v *timeValue) Get() any       { return time.Duration(*v) }
func (v *timeValue) String() string { return time.Duration(*v).String() }

func (v *timeValue) Set(text string) error {
	d, err := spelling.ParseDuration(text)
	if err == nil {
		*v = timeValue(d)
	}
	return err
}
