package hostile

import (
	"context"
	"flag"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

var soakFor = flag.Duration("soak", testtier.Scale(15*time.Second, 30*time.Second), "how long the soak lasts")

// memoryBound is what the budgets of launch add up to, twice, because the garbage
// collector lets the heap double, and some for the rest.
const memoryBound = (2*(64+64) + 256) * mib

// goodPairs is how many streams good clients write and follow.
const goodPairs = 8

// TestGoodClientsBesideHostileOnes lets everything happen at once, to a server with few
// file descriptors and little memory.
func TestGoodClientsBesideHostileOnes(t *testing.T) {
	harness.ParallelBusy(t)
	server := launch(t)
	deeds := misdeeds()
	pairs := work(t, server, *soakFor, deeds)
	for _, deed := range deeds {
		if deed.done.Load() == 0 {
			t.Errorf("no client was ever %q", deed.name)
		}
		t.Logf("%s: %d clients, %d times", deed.name, deed.clients, deed.done.Load())
	}
	if t.Failed() {
		return
	}
	waits, refused, ends := account(pairs)
	t.Logf("good clients: %d lines, p50 %v, p99 %v, the longest %v; %d requests refused, %d live reads ended",
		len(waits), quantile(waits, 0.5), quantile(waits, 0.99), quantile(waits, 1), refused, ends)
	if !server.Alive() {
		t.Fatal("the server has ended")
	}
	if peak := peakMemory(t, server); peak > memoryBound {
		t.Errorf("the server has used %d MiB, more than %d", peak/mib, memoryBound/mib)
	} else {
		t.Logf("the server has used %d MiB", peak/mib)
	}
}

func launch(t testing.TB) *harness.Server {
	t.Helper()
	server := harness.Start(t, harness.Config{Binary: within(t, 400), Args: []string{
		"--hot-bytes", "64MiB", "--max-inflight-bytes", "64MiB", "--max-body", "24MiB",
	}})
	client := wire.New(server.URL())
	for name, body := range map[string]string{"beside": "", "greedy": "", "large": `"` + strings.Repeat("x", 20*mib) + `"`} {
		fields := []wire.Field{}
		if name == "large" {
			fields = append(fields, wire.Type("application/json"))
		}
		if reply, err := client.Create(t.Context(), name, []byte(body), fields...); err != nil || reply.Status != http.StatusCreated {
			t.Fatalf("create %s: %v, %v", name, reply, err)
		}
	}
	return server
}

// work has good clients at work for a while, with hostile ones beside them.
func work(t testing.TB, server *harness.Server, lasting time.Duration, deeds []misdeed) []*pair {
	t.Helper()
	pairs := make([]*pair, goodPairs)
	for i := range pairs {
		pairs[i] = newPair(server, i)
		if reply, err := pairs[i].writer.Create(t.Context(), pairs[i].stream, nil); err != nil || !reply.OK() {
			t.Fatalf("create %s: %v, %v", pairs[i].stream, reply, err)
		}
	}
	var hostile, good, connected sync.WaitGroup
	mob, disperse := context.WithCancel(t.Context())
	defer hostile.Wait()
	defer disperse()
	writing, cancel := context.WithTimeout(t.Context(), lasting)
	defer cancel()
	following, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	try := func(task func(context.Context) error, ctx context.Context) {
		good.Go(func() {
			if err := task(ctx); err != nil && following.Err() == nil {
				t.Error(err)
				cancel()
				giveUp()
			}
		})
	}
	for _, p := range pairs {
		connected.Add(1)
		p.connect = sync.OnceFunc(connected.Done)
		try(p.write, writing)
		try(p.follow, following)
	}
	// Until its first request arrives, a good connection looks like an idle one and may be evicted.
	connected.Wait()
	for _, deed := range deeds {
		deed.run(mob, strings.TrimPrefix(server.URL(), "http://"), &hostile)
	}
	good.Wait()
	for _, p := range pairs {
		if err := p.check(); err != nil {
			t.Error(err)
		}
	}
	return pairs
}

func account(pairs []*pair) (waits []time.Duration, refused, ends int) {
	for _, p := range pairs {
		waits, refused, ends = append(waits, p.waits...), refused+p.refused, ends+p.ends
	}
	return waits, refused, ends
}
