package bench

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func startJetStream(t *testing.T, maxStore int64) Target {
	t.Helper()
	return toServer(t, startNATS(t, maxStore).ClientURL())
}

func startNATS(t *testing.T, maxStore int64) *server.Server {
	t.Helper()
	s, err := server.NewServer(&server.Options{
		Host:              "127.0.0.1",
		Port:              server.RANDOM_PORT,
		JetStream:         true,
		StoreDir:          t.TempDir(),
		JetStreamMaxStore: maxStore,
		NoSigs:            true,
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("NATS is not ready")
	}
	return s
}

func TestJetStreamTakesTheAppendLoad(t *testing.T) {
	did := func(r Result) bool {
		f, _ := r.Figure("throughput")
		return f.Value > 0
	}
	if r := runUntil(t, Append{Streams: 4, Payload: 10}, startJetStream(t, 1<<30), did); !did(r) || r.ErrorCount() != 0 {
		t.Errorf("%+v, %v", r.Figures, r.Errors)
	}
}

func TestRefusalsOfJetStreamAreErrors(t *testing.T) {
	refused := func(r Result) bool { return r.Errors["status 500"] > 0 }
	if r := runUntil(t, Append{Streams: 1, Payload: 100_000}, startJetStream(t, 200_000), refused); !refused(r) {
		t.Errorf("a full store gave %v", r.Errors)
	}
}

func TestJetStreamTakesNoOtherLoad(t *testing.T) {
	target := startJetStream(t, 1<<30)
	for _, w := range []Workload{Append{Streams: 1, Producer: true}, Append{Streams: 2, Connections: 1}, Head{Streams: 1}, Catchup{Size: 1, Chunk: 1}} {
		if _, err := w.Run(t.Context(), target, brief()); !errors.Is(err, errOnlyAppend) {
			t.Errorf("%+v: %v", w, err)
		}
	}
	if _, err := ParseTarget("mixed", []string{target.URL, "http://127.0.0.1:1"}); err == nil {
		t.Error("a target may mix protocols")
	}
}

func TestTheURLSetsTheNumberOfJetStreams(t *testing.T) {
	for query, want := range map[string]int{"": 3, "?streams=1": 1} {
		s := startNATS(t, 1<<30)
		ctx, cancel := context.WithCancel(t.Context())
		var got int
		r, _ := Append{Streams: 4, Payload: 10, Rate: 100}.Run(ctx, toServer(t, s.ClientURL()+query), Options{Duration: time.Hour, Progress: func(string) {
			got = s.GlobalAccount().JetStreamUsage().Streams
			cancel()
		}})
		cancel()
		if got != want || r.ErrorCount() != 0 {
			t.Errorf("%q: %d streams, want %d; %v", query, got, want, r.Errors)
		}
	}
	for _, query := range []string{"?streams=0", "?streams=", "?streams=x", "?other=1"} {
		if _, err := ParseTarget("test", []string{"nats://127.0.0.1:1" + query}); err == nil {
			t.Errorf("%q was accepted", query)
		}
	}
}
