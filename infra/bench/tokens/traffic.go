package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"

	"ursula/infra/bench"
	"ursula/infra/bench/traffic"
)

// writeTraffic measures what the manual's prices need. The highest rates of three and six tokens
// are those of 1,000 streams.
func (s settings) writeTraffic(ctx context.Context) error {
	report := traffic.Report{Version: s.version}
	for _, size := range []struct {
		name  string
		shape bench.TokenShape
		rates []int
	}{
		{traffic.Token, bench.ChatShape(1), []int{100, 10_000}},
		{traffic.ThreeTokens, bench.ChatShape(3), []int{100, 10_000}},
		{traffic.SixTokens, bench.ChatShape(6), []int{5000}},
		{traffic.Small, bench.TokenShape{Size: 256}, []int{100, 3000, 10_000}},
		{traffic.Large, bench.TokenShape{Size: 16 << 10, Pace: 10}, []int{100, 500}},
	} {
		load, err := s.measureTraffic(ctx, size.shape, size.rates)
		if err != nil {
			return fmt.Errorf("%s: %w", size.name, err)
		}
		load.Name = size.name
		report.Loads = append(report.Loads, load)
	}
	text, err := json.MarshalIndent(report, "", "  ")
	return errors.Join(err, os.WriteFile(filepath.Join(s.dir, "traffic.json"), append(text, '\n'), 0o666), printTraffic(os.Stdout, report))
}

func (s settings) measureTraffic(ctx context.Context, shape bench.TokenShape, rates []int) (traffic.Load, error) {
	load, err := bench.ClientTraffic(ctx, s.target, shape, 20)
	if err != nil {
		return load, err
	}
	for _, rate := range rates {
		r, err := s.loadCluster(ctx, shape, rate)
		if err != nil {
			return load, err
		}
		measured, err := between(r, rate)
		if err != nil {
			return load, err
		}
		load.Between = append(load.Between, measured)
	}
	return load, nil
}

// slowestDelivery is two ticks, in milliseconds. Above that median, appends queue and share larger
// batches, so the traffic and CPU time of each would come out too low.
const slowestDelivery = 10

// between returns the figures of a run of loadCluster, if the nodes have kept up with its rate.
func between(r bench.Result, rate int) (traffic.Between, error) {
	bytes, found := r.Figure(bench.BytesBetween)
	if !found {
		return traffic.Between{}, errors.New("the cluster ports had no traffic")
	}
	if delivery, _ := r.Figure("delivery p50"); delivery.Value > slowestDelivery {
		return traffic.Between{}, fmt.Errorf("this machine is too slow for %d appends a second: the median delivery took %.1f ms, and may take %d",
			rate, delivery.Value, slowestDelivery)
	}
	packets, _ := r.Figure(bench.PacketsBetween)
	cpu, _ := r.Figure("server CPU")
	return traffic.Between{Rate: rate, Bytes: math.Round(bytes.Value), Packets: math.Round(100*packets.Value) / 100, CPU: math.Round(cpu.Value)}, nil
}

// loadCluster measures the traffic between the nodes, and their CPU time, at a rate of appends.
func (s settings) loadCluster(ctx context.Context, shape bench.TokenShape, rate int) (bench.Result, error) {
	w := bench.Tokens{TokenShape: shape, Rate: rate, ClusterPorts: s.clusterPorts}
	if rate < 1000 {
		w.Pace = 4 // with few streams, it would be chance how many readers are at their leaders
	}
	target := s.target
	if shape.Chat {
		target = target.AsBrowser() // so that the CPU time includes the compression of events
	}
	return w.Run(ctx, target, s.opts)
}

func printTraffic(w io.Writer, report traffic.Report) error {
	var b strings.Builder
	b.WriteString("\nBytes (packets) for one append. Only those between servers include packet headers.\n\n")
	b.WriteString("| append | request | response | SSE | SSE with gzip | long-poll request | its response | between servers |\n|---|---|---|---|---|---|---|---|\n")
	for _, l := range report.Loads {
		fmt.Fprintf(&b, "| %s |", l.Name)
		for _, f := range []traffic.Flow{l.Append.Up, l.Append.Down, l.SSE.Down, l.SSEGzip.Down, l.LongPoll.Up, l.LongPoll.Down} {
			fmt.Fprintf(&b, " %.0f (%.1f) |", f.Bytes, f.Packets)
		}
		var rates []string
		for _, at := range l.Between {
			rates = append(rates, fmt.Sprintf("%.0f (%.1f) at %d/s", at.Bytes, at.Packets, at.Rate))
		}
		fmt.Fprintf(&b, " %s |\n", strings.Join(rates, ", "))
	}
	_, err := io.WriteString(w, b.String())
	return err
}
