// Command floor is the load generator behind integration/bench/floor.sh. It prints one row: a
// cluster's latencies, idle and under load, as multiples of one round trip and one sync. It is not
// released, so its flags may change.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"ursula/infra/bench"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	var (
		floor  bench.Floor
		opts   bench.Options
		target bench.Target
	)
	flag.Func("target", "the servers, as for `ursula bench compare`", func(spec string) (err error) {
		target, err = bench.ParseTargetSpec(spec)
		return err
	})
	flag.BoolVar(&floor.Etcd, "etcd", false, "the servers are etcd")
	flag.DurationVar(&floor.Trip, "trip", 0, "round trip between the servers")
	flag.DurationVar(&floor.Sync, "sync", 0, "time of a sync")
	flag.IntVar(&floor.Rate, "rate", 0, "appends per second under load")
	flag.DurationVar(&opts.Warmup, "warmup", 2*time.Second, "load before each window")
	flag.DurationVar(&opts.Duration, "duration", time.Minute, "length of the idle window, and of the loaded one")
	unsynced := flag.Bool("unsynced", false, "the servers acknowledge without a sync, so they may beat the floor")
	file := flag.String("json", "", "file for the report")
	flag.Parse()
	if target.Name == "" || *file == "" || floor.Trip <= 0 || floor.Rate <= 0 {
		return errors.New("floor needs -target, -json, -trip and -rate")
	}
	millis, report := (floor.Trip+floor.Sync).Seconds()*1000, bench.NewReport("yes")
	if *unsynced {
		floor.Sync, report.Fsync = 0, "no"
	}
	idle, loaded, err := floor.Measure(context.Background(), target, opts)
	if err != nil {
		return err
	}
	report.Results = []bench.Result{idle, loaded}
	fmt.Printf("  %-20s", target.Name)
	for _, r := range report.Results {
		for _, name := range []string{"latency p50", "latency p99"} {
			latency, _ := r.Figure(name)
			fmt.Printf(" %11.2f", latency.Value/millis)
		}
	}
	rate, _ := loaded.Figure("throughput")
	fmt.Printf(" %11.1f\n", rate.Value)
	var text bytes.Buffer
	return errors.Join(report.WriteJSON(&text), os.WriteFile(*file, text.Bytes(), 0o666))
}
