package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// The load of BenchmarkSickNode: appends and reads at the tail in turn, on a fixed schedule, to
// streams in all groups.
const (
	sickGroups  = "120"
	sickStreams = 360
	sickPause   = 5 * time.Millisecond
	sickSample  = 15 * time.Second
	sickGrace   = 30 * time.Second
	sickFlap    = 20 * time.Second
)

// sickness begins a fault of a node, and returns what ends it.
type sickness func(c *Cluster, node *Node) (heal func())

func delayedDisk(calls string, delay time.Duration) sickness {
	return func(_ *Cluster, node *Node) func() { return node.DelayDisk(calls, delay) }
}

func badLinks(w Conditions) sickness {
	return func(c *Cluster, node *Node) func() {
		c.Network.Around(node.ID, w)
		return c.Network.Heal
	}
}

func pausedHalfTheTime(_ *Cluster, node *Node) func() {
	ctx, stop := context.WithCancel(context.Background())
	var pausing sync.WaitGroup
	pausing.Go(func() {
		for harness.Sleep(ctx, 100*time.Millisecond) {
			node.Server.Pause()
			time.Sleep(100 * time.Millisecond)
			node.Server.Resume()
		}
	})
	return func() {
		stop()
		pausing.Wait()
	}
}

// BenchmarkSickNode gives one of three nodes a lasting fault, and measures requests through the
// other two and an edge. A request is timed from its schedule, and repeated until it succeeds.
func BenchmarkSickNode(b *testing.B) {
	for _, row := range []struct {
		name    string
		fault   sickness
		measure func(*sickCluster, sickness)
	}{
		{"hung-syncs", delayedDisk(harness.Syncs, harness.Hang), (*sickCluster).outage},
		{"hung-writes", delayedDisk(harness.Writes, harness.Hang), (*sickCluster).outage},
		{"slow-syncs", delayedDisk(harness.Syncs, 300*time.Millisecond), (*sickCluster).slowdown},
		{"paused", pausedHalfTheTime, (*sickCluster).slowdown},
		{"delayed", badLinks(Conditions{Delay: 200 * time.Millisecond}), (*sickCluster).slowdown},
		{"lossy", badLinks(Conditions{Loss: 0.1}), (*sickCluster).slowdown},
		{"flapping", delayedDisk(harness.Syncs, harness.Hang), (*sickCluster).flapping},
	} {
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				row.measure(startSickCluster(b), row.fault)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

type sickCluster struct {
	*Cluster
	b       *testing.B
	sick    *Node
	clients []*wire.Client
}

func startSickCluster(b *testing.B) *sickCluster {
	c := Start(b, Config{Args: []string{"--groups", sickGroups}, Edges: 1})
	s := &sickCluster{Cluster: c, b: b, sick: c.Node(2)}
	for _, id := range []int{1, 3, 4} {
		s.clients = append(s.clients, wire.New(c.Node(id).URL()))
	}
	for i := range sickStreams {
		if reply, err := wire.NewPatient(c.Node(1).URL()).Create(b.Context(), fmt.Sprint("s", i), nil); err != nil || !reply.OK() {
			b.Fatal(reply, err)
		}
	}
	harness.Until(b, "the node leads its share", func() bool { return s.sick.Metric("ursula_groups_leading") == 40 })
	s.load(5 * time.Second) // to warm up
	return s
}

// outage reports the longest wait of a request, and when the node's /readyz failed.
func (s *sickCluster) outage(fault sickness) {
	defer fault(s.Cluster, s.sick)()
	var unready time.Duration
	var probing sync.WaitGroup
	probing.Go(func() {
		began := time.Now()
		for time.Since(began) < sickGrace && s.sick.Ready(s.b.Context()) {
			time.Sleep(50 * time.Millisecond)
		}
		unready = time.Since(began)
	})
	s.b.ReportMetric(slices.Max(s.load(sickSample)).Seconds(), "s-longest-wait(goal:5)")
	probing.Wait()
	s.b.ReportMetric(unready.Seconds(), "s-until-unready(goal:10)")
}

// slowdown reports p99 before the fault, and from sickGrace after its start.
func (s *sickCluster) slowdown(fault sickness) {
	before := s.sample("before")
	defer fault(s.Cluster, s.sick)()
	s.load(sickGrace)
	s.b.ReportMetric(s.sick.Metric("ursula_groups_leading"), "groups-led")
	s.sample("after")
	s.b.ReportMetric(max(2*before, before+10), "ms-goal")
}

// sample reports and returns p99. It also reports the CPU time that the hypervisor took meanwhile,
// a tenth of which triples the p99 of a healthy cluster.
func (s *sickCluster) sample(name string) float64 {
	stolenBefore, allBefore := s.cpuTicks()
	result := p99(s.load(sickSample))
	stolen, all := s.cpuTicks()
	s.b.ReportMetric(100*(stolen-stolenBefore)/(all-allBefore), "%-stolen-"+name)
	s.b.ReportMetric(result, "ms-p99-"+name)
	return result
}

func (s *sickCluster) cpuTicks() (stolen, all float64) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		s.b.Fatal(err)
	}
	for _, field := range strings.Fields(string(stat))[1:9] { // stolen time is the eighth
		if stolen, err = strconv.ParseFloat(field, 64); err != nil {
			s.b.Fatal(err)
		}
		all += stolen
	}
	return stolen, all
}

// flapping reports in how many of three recoveries the node got leaderships back.
func (s *sickCluster) flapping(fault sickness) {
	returns := 0
	for range 3 {
		heal := fault(s.Cluster, s.sick)
		s.load(sickFlap)
		heal()
		if s.load(sickFlap); s.sick.Metric("ursula_groups_leading") > 0 {
			returns++
		}
	}
	s.b.ReportMetric(float64(returns), "returns(goal:0)")
}

// load returns the latencies of the requests that are due in the given time.
func (s *sickCluster) load(length time.Duration) []time.Duration {
	latencies := make([]time.Duration, length/sickPause)
	ctx, cancel := context.WithTimeout(s.b.Context(), length+harness.Timeout)
	defer cancel()
	random := rand.New(rand.NewPCG(1, 2))
	var requests sync.WaitGroup
	for i, began := 0, time.Now(); i < len(latencies); i++ {
		due := began.Add(time.Duration(i) * sickPause)
		time.Sleep(time.Until(due))
		client, stream := s.clients[i%len(s.clients)], fmt.Sprint("s", random.IntN(sickStreams))
		requests.Go(func() {
			if err := harness.Poll(ctx, func(ctx context.Context) error { return appendOrRead(ctx, client, stream, i%2 == 0) }); err != nil {
				s.b.Error(err)
			}
			latencies[i] = time.Since(due)
		})
	}
	requests.Wait()
	return latencies
}

func appendOrRead(ctx context.Context, client *wire.Client, stream string, appends bool) (err error) {
	var reply wire.Reply
	if appends {
		reply, err = client.Append(ctx, stream, []byte("a line\n"))
	} else {
		reply, err = client.Read(ctx, stream, "now")
	}
	if err == nil && !reply.OK() {
		err = fmt.Errorf("%s: %v", stream, reply)
	}
	return err
}

// p99 returns milliseconds.
func p99(latencies []time.Duration) float64 {
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100].Seconds() * 1000
}
