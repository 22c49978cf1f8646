package main

import "time"

// work is one kind of measurement.
type work struct {
	name  string
	takes func(options) time.Duration // roughly
	do    func(*contender, options, *meter) (figures, error)
	iperf bool // it needs only iperf3's TCP port
	asked bool // measured only if it is named
}

func (w work) key() string { return w.name }

func works() []work {
	stream := func(name string, streams int, more ...string) work {
		return work{
			name:  name,
			iperf: true,
			takes: func(o options) time.Duration { return time.Duration(o.seconds)*time.Second + 600*time.Millisecond },
			do: func(c *contender, o options, m *meter) (figures, error) {
				gbps, cpu, err := tcp(c, streams, o.seconds, m, more...)
				return figures{name: gbps, name + ".cpu": cpu}, err
			},
		}
	}
	always := func(d time.Duration) func(options) time.Duration {
		return func(options) time.Duration { return d }
	}
	return []work{
		stream("tcp1", 1),
		stream("tcp4", 4),
		stream("reverse", 1, "-R"),
		stream("bidir", 1, "--bidir"),
		{name: "udp64", takes: always(5500 * time.Millisecond), do: datagrams("udp64", 64)},
		{name: "udp1200", takes: always(5500 * time.Millisecond), do: datagrams("udp1200", 1200)},
		{name: "way", takes: always(wayFor), do: oneWay, asked: true},
		{name: "rr", takes: always(2500 * time.Millisecond), do: roundTrips},
		{name: "paced", takes: always(2 * (pacedWarmUp + pacedFor)), do: paced, asked: true},
		{name: "beside", takes: always(2600 * time.Millisecond), do: besideStream},
		{name: "cps", takes: always(connectFor + 200*time.Millisecond), do: connections},
		{name: "watched", takes: always(2 * (watchWarmUp + steadyFor)), do: watched, asked: true},
		{name: "steady", takes: always(watchWarmUp + steadyFor), do: steady, asked: true},
		{name: "start", takes: always(3 * time.Second), do: starts, asked: true},
		{name: "tail", takes: always(40 * time.Second), do: tail, asked: true},
	}
}
