// Command tokens is the program behind integration/bench/tokens.sh and tonbo.sh. It is not
// released, so its flags may change.
//
//	tokens measure FLAGS FIGURE...      measures one target, and writes a report for each figure
//	tokens peak FLAGS                   measures the peaks of several targets in turns, and writes one report
//	tokens traffic FLAGS                writes the traffic of several sizes of append to traffic.json
//	tokens summary DIRECTORY            prints the medians of the reports, and the goals
//	tokens compare DIRECTORY RUN BASE  prints all figures of one run, with their ratios to those of the target BASE
//	tokens ratios DIRECTORY TARGET,... RUN...  prints the first target's ratios to the others
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) > 1 && (args[0] == "measure" || args[0] == "peak" || args[0] == "traffic"):
		s, figures, err := parse(args[1:])
		if err != nil {
			return err
		}
		switch args[0] {
		case "peak":
			return s.reportPeaks(ctx)
		case "traffic":
			return s.writeTraffic(ctx)
		}
		for _, figure := range figures {
			if err := s.report(ctx, figure); err != nil {
				return fmt.Errorf("%s: %w", figure, err)
			}
		}
		return nil
	case len(args) == 2 && args[0] == "summary", len(args) == 4 && args[0] == "compare":
		runs, err := goals.Load(args[1])
		if err != nil {
			return err
		}
		if args[0] == "compare" {
			return compare(os.Stdout, runs[args[2]], args[3])
		}
		return summarize(os.Stdout, runs)
	case len(args) > 3 && args[0] == "ratios":
		runs, err := goals.Load(args[1])
		if err != nil {
			return err
		}
		return writeRatios(os.Stdout, runs, strings.Split(args[2], ","), args[3:])
	}
	return errors.New("usage: tokens measure FLAGS FIGURE... | peak FLAGS | traffic FLAGS | summary DIRECTORY | ratios DIRECTORY TARGET,... RUN... | compare DIRECTORY RUN BASE")
}

// settings are the flags of the commands that measure.
type settings struct {
	targets       []bench.Target
	target        bench.Target // the first
	clusterPorts  []int
	opts          bench.Options
	dir, version  string
	round, rounds int
}

func parse(args []string) (s settings, rest []string, err error) {
	flags := flag.NewFlagSet("tokens", flag.ExitOnError)
	flags.Func("target", "the servers, as for `ursula bench compare`; peak takes several", func(spec string) error {
		t, err := bench.ParseTargetSpec(spec)
		s.targets = append(s.targets, t.WithToken(os.Getenv("URSULA_TOKEN")))
		return err
	})
	flags.Func("cluster-port", "a port at which a server accepts the others; repeat for each", func(text string) error {
		port, err := strconv.Atoi(text)
		s.clusterPorts = append(s.clusterPorts, port)
		return err
	})
	flags.DurationVar(&s.opts.Warmup, "warmup", time.Second, "load before each window, so that servers adapt to it; a quarter of it for the peak")
	flags.DurationVar(&s.opts.Duration, "duration", 2*time.Second, "length of a window; half of it for bytes, and a quarter for the peak")
	flags.StringVar(&s.dir, "results", ".", "directory of the reports")
	flags.StringVar(&s.version, "version", "", "the servers' version, for traffic.json")
	flags.IntVar(&s.round, "round", 1, "number of the round")
	flags.IntVar(&s.rounds, "rounds", 9, "number of rounds of the peak")
	leaders := flags.Bool("leaders", false, "send each stream's requests to the node that does not redirect them; for measure")
	_ = flags.Parse(args) // it exits on errors
	if len(s.targets) == 0 {
		return s, nil, errors.New("-target is missing")
	}
	s.target = s.targets[0]
	if *leaders {
		s.target = s.target.ToLeaders()
	}
	s.opts.Progress = func(line string) { fmt.Fprintln(os.Stderr, line) }
	return s, flags.Args(), nil
}

// report measures a figure, which names the run. A failure is written, too, so that the goals are
// not evaluated without it.
func (s settings) report(ctx context.Context, figure string) error {
	r, failure := s.measure(ctx, figure)
	if failure != nil {
		r = failed(s.target, failure)
	}
	return errors.Join(failure, s.write(fmt.Sprintf("%s.%s-%d.json", figure, s.target.Name, s.round), r))
}

// reportPeaks is like report. A failure ends the rounds of all targets.
func (s settings) reportPeaks(ctx context.Context) error {
	short := s.opts
	short.Warmup /= 4
	short.Duration /= 4
	w := bench.TokenPeak{Size: timedToken, From: 8000, Trials: 6}
	results, failure := w.Compare(ctx, s.targets, s.rounds, short)
	if failure != nil {
		for _, t := range s.targets {
			results = append(results, failed(t, failure))
		}
	}
	return errors.Join(failure, s.write("peak.json", results...))
}

func failed(t bench.Target, err error) bench.Result {
	return bench.Result{Target: t.Name, Errors: map[string]int64{err.Error(): 1}}
}

func (s settings) write(file string, results ...bench.Result) error {
	report := bench.NewReport("unknown")
	report.Results = results
	var text bytes.Buffer
	return errors.Join(report.WriteJSON(&text), os.WriteFile(filepath.Join(s.dir, file), text.Bytes(), 0o666))
}

// Sizes of tokens in bytes.
const (
	timedToken   = 100 // for latency, CPU and the peak
	countedToken = 50  // for bytes
)

// measure takes one of rate-N, chat-N, bytes, browser, readers-N, gzip-readers-N, fanout-N,
// append-N, 16KiB, replay, bootstrap and idle.
func (s settings) measure(ctx context.Context, figure string) (bench.Result, error) {
	half := s.opts
	half.Duration /= 2
	kind := strings.TrimRight(figure, "0123456789")
	n, _ := strconv.Atoi(figure[len(kind):])
	switch {
	case kind == "rate-" && n > 0:
		return bench.Tokens{Size: timedToken, Rate: n}.Run(ctx, s.target, s.opts)
	case kind == "chat-" && n > 0:
		return s.loadCluster(ctx, bench.ChatShape(3), n)
	case figure == "bytes":
		return bench.Tokens{Size: countedToken, Rate: 1000, ClusterPorts: s.clusterPorts}.Run(ctx, s.target, half)
	case figure == "browser":
		load, err := bench.ClientTraffic(ctx, s.target, bench.TokenShape{Size: countedToken, Pace: 1000}, 100)
		return bench.Result{Target: s.target.Name, Figures: []bench.Figure{{Name: "bytes to a browser", Value: load.SSEGzip.Down.Bytes, Unit: "B"}}}, err
	case kind == "readers-" && n > 0:
		return s.fanout(ctx, s.target, n)
	case kind == "gzip-readers-" && n > 0:
		return s.fanout(ctx, s.target.AsBrowser(), n)
	case kind == "fanout-" && n > 0:
		return s.runStrictly(ctx, s.target, bench.Fanout{Subscribers: n, Rate: 30, Payload: 256})
	case kind == "append-" && n > 0:
		return s.runStrictly(ctx, s.target, bench.Append{Streams: n, Payload: 256, Producer: true})
	case figure == "16KiB":
		return s.runStrictly(ctx, s.target, bench.Append{Streams: 50, Payload: 16 << 10, Producer: true})
	case figure == "replay":
		return s.runStrictly(ctx, s.target, bench.Reopen{Streams: 24, Messages: 100, Size: 1 << 10})
	case figure == "bootstrap":
		return s.runStrictly(ctx, s.target, bench.Reopen{Streams: 24, Messages: 100, Size: 1 << 10, Snapshot: 64 << 10})
	case figure == "idle":
		return s.runStrictly(ctx, s.target, bench.Idle{})
	}
	return bench.Result{}, errors.New("no such figure")
}

func (s settings) fanout(ctx context.Context, t bench.Target, readers int) (bench.Result, error) {
	return s.runStrictly(ctx, t, bench.Fanout{Subscribers: readers, Rate: 2, Payload: 256})
}

// runStrictly fails if any operation does.
func (s settings) runStrictly(ctx context.Context, t bench.Target, w bench.Workload) (bench.Result, error) {
	r, err := w.Run(ctx, t, s.opts)
	if err == nil && r.ErrorCount() > 0 {
		err = fmt.Errorf("errors: %v", r.Errors)
	}
	return r, err
}
