// Command bench compares weave with other ways to connect containers, on one machine, and prints the results as Markdown tables.
//
// A contender connects two containers (contender.go, and one file each). An underlay is the network between the two hosts (underlay.go). A
// work is one kind of measurement (works.go), and a figure is one of its results. All contenders are set up at the same time and take turns
// at each work for several rounds, so background load affects them alike. The tables show medians.
//
// Both hosts, both applications and the underlay share the machine's processors. Gigabits per second therefore show what these processors
// can push through both ends at once. To compare machines, use CPU-seconds per gigabyte.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// options holds the command-line flags.
type options struct {
	rounds     int
	seconds    int
	quick      bool
	underlays  string
	contenders string
	works      string
	programs   string
	write      string
	flags      string            // the flags as given, except -write and -programs
	also       map[string]string // paths of additional weave binaries, by label
}

// threads is this program's GOMAXPROCS. It exceeds the number of threads that block in system calls, so a thread whose call returns need
// not wait for Go's scheduler to take a P from a blocked one.
const threads = 16

// headline is the underlay whose table the manual shows.
const headline = "N1500"

func main() { os.Exit(lab.Main(run)) }

func run() int {
	_ = os.Setenv("WEAVE_OPEN", "1") // a case that measures a password gives one; builds without the variable ignore it
	o, err := parse(os.Args[1:])
	if err == nil {
		err = bench(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		return 1
	}
	return 0
}

func parse(args []string) (options, error) {
	o := options{also: map[string]string{}}
	f := flag.NewFlagSet("bench", flag.ExitOnError)
	f.IntVar(&o.rounds, "rounds", 5, "how often each contender is measured")
	f.IntVar(&o.seconds, "seconds", 3, "length of each TCP measurement")
	f.BoolVar(&o.quick, "quick", false, "one round of one second over V1500 and N1500, unless said otherwise")
	f.StringVar(&o.underlays, "underlays", "", "some of "+names(underlays())+", separated by commas (default all)")
	f.StringVar(&o.contenders, "contenders", "", "some of "+names(entries(nil))+" (default all)")
	f.StringVar(&o.works, "work", "", "some of "+names(works())+", or all (default: what each underlay is for)")
	f.StringVar(&o.programs, "programs", "bin/bench", "where the contenders that are built from source are")
	f.StringVar(&o.write, "write", "", "put the table of "+headline+" into this file, between its marks")
	f.Func("also", "`label=path` of another weave binary, measured as the contenders label, weave-user@label and docker-policy@label; may be repeated", func(s string) error {
		label, path, ok := strings.Cut(s, "=")
		if !ok || label == "" || path == "" {
			return fmt.Errorf("%q is not label=path", s)
		}
		path, err := filepath.Abs(path)
		o.also[label] = path
		return err
	})
	_ = f.Parse(args)
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q; see -help", f.Arg(0))
	}
	f.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "write", "programs":
		case "also":
			for _, label := range slices.Sorted(maps.Keys(o.also)) {
				o.flags += " -also " + label + "=PATH"
			}
		default:
			o.flags += fmt.Sprintf(" -%s %s", f.Name, f.Value)
		}
	})
	if o.quick {
		given := map[string]bool{}
		f.Visit(func(f *flag.Flag) { given[f.Name] = true })
		o.shorten(given)
	}
	return o, nil
}

func (o *options) shorten(given map[string]bool) {
	if !given["rounds"] {
		o.rounds = 1
	}
	if !given["seconds"] {
		o.seconds = 1
	}
	if !given["underlays"] {
		o.underlays = "V1500,N1500"
	}
}

func bench(o options) error {
	if err := lab.Available(); err != nil {
		return err
	}
	// Debian installs daemons outside an ordinary user's PATH.
	if err := os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin"); err != nil {
		return err
	}
	goruntime.GOMAXPROCS(threads)
	p, err := newPlan(o)
	if err != nil {
		return err
	}
	for _, line := range p.missing {
		fmt.Fprintln(os.Stderr, "left out:", line)
	}
	fmt.Fprintf(os.Stderr, "%s; this takes about %v\n", p, p.duration().Round(10*time.Second))
	m := newMeter()
	defer m.close()
	began, stolenBefore := time.Now(), stolen()
	var results []result
	for _, u := range p.underlays {
		results = append(results, p.measure(u, m))
	}
	head := heading(p, m, time.Since(began), stolen()-stolenBefore)
	fmt.Print("\n" + head + renderAll(p, results))
	if o.write == "" {
		return nil
	}
	return writePage(p, head, results)
}

// writePage puts head and the table of the headline underlay into the file that -write names.
func writePage(p *plan, head string, results []result) error {
	i := slices.IndexFunc(results, func(r result) bool { return r.underlay.name == headline })
	if i < 0 {
		return fmt.Errorf("%s is unchanged: -write needs the underlay %s", p.write, headline)
	}
	return replaceBetweenMarks(p.write, head+renderUnderlay(p, results[i]))
}
