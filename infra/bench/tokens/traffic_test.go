package main

import (
	"strings"
	"testing"

	"ursula/infra/bench"
	"ursula/infra/bench/traffic"
)

func TestOnlyNodesThatKeptUpGiveInputsForPrices(t *testing.T) {
	result := func(delivery float64) bench.Result {
		return bench.Result{Figures: []bench.Figure{
			{Name: bench.BytesBetween, Value: 330.4}, {Name: bench.PacketsBetween, Value: 1.414},
			{Name: "server CPU", Value: 131.6}, {Name: "delivery p50", Value: delivery},
		}}
	}
	want := traffic.Between{Rate: 10_000, Bytes: 330, Packets: 1.41, CPU: 132}
	if got, err := between(result(5), 10_000); got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if _, err := between(result(11), 10_000); err == nil || !strings.Contains(err.Error(), "too slow") {
		t.Errorf("an overloaded run: got %v, want an error that says so", err)
	}
	if _, err := between(bench.Result{}, 10_000); err == nil {
		t.Error("a run without traffic between the nodes was accepted")
	}
}
