// Command soak is the program behind integration/bench/soak.sh. It is not released, so its flags
// may change.
//
//	soak run FLAGS                    loads servers, and prints their latency over time
//	soak relay FROM TO ROUND_TRIP     forwards connections with a delay
//	soak plot REPORT...               prints an SVG of p99 over time, with a line for each report
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"ursula/infra/bench"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) > 1 && args[0] == "run":
		err = run(args[1:])
	case len(args) == 4 && args[0] == "relay":
		err = relay(args[1], args[2], args[3])
	case len(args) > 1 && args[0] == "plot":
		err = plotReports(os.Stdout, args[1:])
	default:
		err = errors.New("usage: soak run FLAGS | plot REPORT... | relay FROM TO ROUND_TRIP")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func relay(from, to, roundTrip string) error {
	d, err := time.ParseDuration(roundTrip)
	if err != nil {
		return err
	}
	ln, err := net.Listen("tcp", from)
	if err != nil {
		return err
	}
	return bench.Relay(ln, to, d)
}

func run(args []string) error {
	var (
		m      monitor
		soak   = bench.Soak{Watch: m.watch}
		opts   = bench.Options{Progress: func(line string) { fmt.Fprintln(os.Stderr, line) }}
		target bench.Target
	)
	flags := flag.NewFlagSet("run", flag.ExitOnError)
	flags.Func("target", "the servers, as for `ursula bench compare`", func(spec string) (err error) {
		target, err = bench.ParseTargetSpec(spec)
		return err
	})
	flags.Func("admin", "admin URLs of the nodes, separated by commas; none for a peer", func(urls string) error {
		m.admins = strings.Split(urls, ",")
		return nil
	})
	flags.StringVar(&m.dir, "dir", ".", "parent of the nodes' data directories")
	flags.DurationVar(&opts.Warmup, "warmup", 3*time.Second, "load before the first window")
	flags.DurationVar(&soak.First, "first", 5*time.Second, "first window")
	flags.DurationVar(&m.least, "duration", time.Minute, "second window")
	flags.DurationVar(&m.extend, "extend", 0, "how much longer the second window may wait until all background work is done")
	flags.IntVar(&soak.Streams, "streams", 500, "number of streams")
	flags.IntVar(&soak.Connections, "connections", 0, "number of writers; 0: one per stream")
	flags.IntVar(&soak.Rate, "rate", 3000, "appends per second")
	flags.IntVar(&soak.Payload, "payload", 1024, "bytes of each append")
	flags.StringVar(&soak.ContentType, "content-type", "application/json", "content type of the streams")
	flags.BoolVar(&soak.Producer, "producer", true, "send the headers of an idempotent producer")
	flags.IntVar(&soak.Followers, "followers", 0, "number of streams with a live reader")
	flags.IntVar(&soak.Replay.Readers, "replayers", 0, "number of readers of history in the second window")
	flags.IntVar(&soak.Replay.Rate, "replays", 4, "streams of 4 MiB that they read per second, together")
	file := flags.String("json", "", "file for the report")
	_ = flags.Parse(args) // it exits on errors
	if target.Name == "" || *file == "" {
		return errors.New("run needs -target and -json")
	}
	soak.Dir, opts.Duration = m.dir, m.least+m.extend
	first, rest, err := soak.Windows(context.Background(), target.WithToken(os.Getenv("URSULA_TOKEN")), opts)
	if err != nil {
		return err
	}
	first.Target = firstWindow(target.Name)
	rest.Figures = append(rest.Figures, m.figures()...)
	report := bench.NewReport("yes")
	report.Results = []bench.Result{first, rest}
	var text bytes.Buffer
	if err := errors.Join(report.WriteJSON(&text), os.WriteFile(*file, text.Bytes(), 0o666), m.summarize(os.Stdout, first, rest)); err != nil {
		return err
	}
	if n := first.ErrorCount() + rest.ErrorCount(); n > 0 {
		return fmt.Errorf("%d errors", n)
	}
	return nil
}

// firstWindow names the result of the first window. Goals compare with "first", so a peer's needs
// another name.
func firstWindow(target string) string {
	if target == "ursula" {
		return "first"
	}
	return target + "-first"
}
