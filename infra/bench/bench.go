// Package bench is a load generator for any Durable Streams server.
//
// A Workload drives a Target by its URL and returns a Result: named measurements with units, and
// error counts by kind. The generator is designed to be cheaper than the server: it keeps plain TCP
// connections alive, patches digits and payloads into prebuilt requests, and parses only what it
// checks. It also reports its own CPU time, because it usually shares a machine with the server.
//
// Correctness comes first: a workload checks statuses, lengths and sequence numbers,
// and a Result with errors says so wherever it is printed. Times are measured here
// and asserted nowhere; the tests of this package check counting and framing only.
//
// A Target may be a cluster, whose nodes act as one server. Each request then goes to a
// node drawn at random, and a connection that lasts, such as a subscriber's, to the
// nodes in turn. Target.ToLeaders is for clusters that redirect instead.
//
// The package knows HTTP, /proc, and enough of NATS to use JetStream.
// It does not know any server's code.
package bench

import (
	"context"
	"fmt"
	"time"
)

// A Workload is one way to load a server. Implementations are values that hold
// their parameters; Run may be called many times, on different targets.
type Workload interface {
	// Name identifies the workload in reports.
	Name() string
	// Parameters describes the load for the report.
	Parameters() []Parameter
	// Run loads the target until opts.Duration has passed or the work is done. Errors of
	// single operations are counted in the Result; an error is returned only when the
	// run could not be carried out. Run returns early when ctx ends.
	Run(ctx context.Context, target Target, opts Options) (Result, error)
}

// Options apply to every workload.
type Options struct {
	Warmup   time.Duration // load before counting starts
	Duration time.Duration // counted load
	Progress func(line string)
}

func (o Options) progress(format string, args ...any) {
	if o.Progress != nil {
		o.Progress(fmt.Sprintf(format, args...))
	}
}

// runName returns the unique part of a run's stream names.
func runName() string {
	return fmt.Sprintf("%x", time.Now().UnixNano())
}
