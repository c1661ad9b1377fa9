// Package chaos lets clients work on a cluster while faults happen to it, and has the
// history of what they saw checked.
//
// It owns the runs: seeds, lengths, and what is kept of a run that failed. What
// clients do is package clients' matter, the faults are package nemesis', right and
// wrong package linear's.
//
// A seed fixes what each client chooses and when which fault happens. How requests and
// faults interleave is up to the machine, so a seed repeats the kind of a history and
// not the history: what is checked is kept.
package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/chaos/nemesis"
	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

const (
	// healing is how long a cluster without faults may take to do all its work: seven nodes on a
	// busy machine need a minute.
	healing = 3 * time.Minute
	// everywhere is the largest number of nodes that may all have every group.
	everywhere = 5
	// search bounds the search for one order of one stream's operations.
	search = 20 * time.Second
	// diskBytes is far more than a history writes, and has to be in memory.
	diskBytes = 192 << 20
	// filling is how long it takes to fill a disk, and emptying until a server has noticed
	// that it has room again.
	filling  = time.Second
	emptying = 3 * time.Second
	// shown bounds the violations that are printed: one cause has many.
	shown = 10
)

func TestMain(m *testing.M) { harness.Main(m) }

// options are the flags of this package's tests.
type options struct {
	nodes  *int
	edges  *int
	seed   *uint64
	seeds  *int
	length *time.Duration
	last   *time.Duration
	keep   *bool
}

var flags = options{
	nodes:  flag.Int("nodes", 3, "how many nodes a cluster has"),
	edges:  flag.Int("edges", 2, "how many edges a cluster with a store has, which clients ask as they ask nodes"),
	seed:   flag.Uint64("seed", 0, "seed of the first history; 0 takes "+testtier.SeedVar+", or else 1"),
	seeds:  flag.Int("seeds", testtier.Scale(1, 6), "how many histories"),
	length: flag.Duration("duration", 8*time.Second, "how long the faults of one history go on"),
	last:   flag.Duration("for", 0, "go on with histories until so long has passed; 0 runs as many as -seeds says"),
	keep:   flag.Bool("keep", false, "keep what the good histories leave, too"),
}

// TestHistories runs random histories on a cluster of the size that -nodes gives.
func TestHistories(t *testing.T) {
	testtier.Basic(t)
	harness.ParallelBusy(t)
	if *flags.nodes > everywhere {
		histories(t, manyNodes(t), *flags.seeds)
		return
	}
	histories(t, cluster.Config{Nodes: *flags.nodes, Args: serveFlags()}, *flags.seeds)
}

// TestOtherDeployments runs fewer histories on a cluster with edges and an object store that fails.
// A long run adds a standalone node, and a cluster whose groups move and split.
func TestOtherDeployments(t *testing.T) {
	harness.ParallelBusy(t)
	deployments := []struct {
		name   string
		config func(*testing.T) cluster.Config
		share  int // the deployment runs one in this many seeds
	}{
		{"store", withStore, 3},
		{"one node", func(*testing.T) cluster.Config { return cluster.Config{Alone: true, Args: serveFlags()} }, 3},
		{"many nodes", manyNodes, 6},
	}
	for _, d := range testtier.Scale(deployments[:1], deployments) {
		t.Run(d.name, func(t *testing.T) { histories(t, d.config(t), (*flags.seeds+d.share-1)/d.share) })
	}
}

// withStore is a cluster with S3, and with edges that suffer faults as nodes do.
func withStore(t *testing.T) cluster.Config {
	return cluster.Config{Nodes: *flags.nodes, Args: coldFlags(), S3: s3server.Start(t), Edges: *flags.edges, EdgeArgs: edgeFlags()}
}

// manyNodes is a cluster in which each group is on three of seven or more nodes. Two of them leave
// and join during a history, and there are too few groups for so many nodes, so groups move and
// split.
func manyNodes(t *testing.T) cluster.Config {
	args := append(coldFlags(), "--groups", "13") // twice as many are enough
	return cluster.Config{Nodes: max(*flags.nodes, 7), Args: args, S3: s3server.Start(t), Edges: 1, EdgeArgs: edgeFlags()}
}

// serveFlags make little data go through everything that much data would.
func serveFlags() []string {
	return append(successorFlags(), "--groups", "4")
}

// successorFlags are the same for a server that has its groups from another one.
func successorFlags() []string {
	return append(edgeFlags(), "--hot-bytes", "4MiB", "--segment-bytes", "1MiB")
}

// coldFlags also have bytes leave memory as soon as the store has them, so that nearly every read
// needs it.
func coldFlags() []string {
	return append(serveFlags(), "--cold-interval", "500ms", "--cold-grace", "1ms", "--flush-at", "0.01", "--evict-at", "0.02")
}

// edgeFlags are those that edges have, too.
func edgeFlags() []string {
	return []string{"--long-poll-timeout", "1s", "--drain-timeout", "1s", "--pprof"}
}

func histories(t *testing.T, config cluster.Config, count int) {
	if cluster.MayMount(t) {
		config.DiskBytes = diskBytes
	} else {
		t.Log("disks are not filled: that needs mounts, which only root may do")
	}
	first := *flags.seed
	if first == 0 {
		first = testtier.Seed(t)
	}
	begin, all := time.Now(), newCensus()
	// Slow servers get less work done, and may need further histories to cover its rare kinds.
	uncovered := func(done int) bool { return done < 3*count && !t.Failed() && len(all.missing()) > 0 }
	for i := 0; more(i, count, time.Since(begin)) || uncovered(i); i++ {
		seed := first + uint64(i)
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			config.Seed = seed
			history(t, config, seed, all)
		})
	}
	all.require(t)
}

// more says whether another history is to follow after so many.
func more(done, count int, passed time.Duration) bool {
	if *flags.last > 0 {
		return passed < *flags.last
	}
	return done < count
}

// history runs one history and checks it.
func history(t *testing.T, config cluster.Config, seed uint64, all *census) {
	c := cluster.Start(t, config)
	stage := nemesis.Topology{Nodes: len(c.Nodes()), Edges: len(c.Edges()), Disks: config.DiskBytes > 0, Store: config.S3 != nil}
	if stage.Nodes > everywhere {
		stage.Turns = 2
	}
	timeline := nemesis.Plan(seed, stage, *flags.length)
	t.Logf("faults of %d nodes and then %d edges:\n%v", stage.Nodes, stage.Edges, timeline)
	workload := clients.New(seed, cluster.URLs(c.All()), timeline.Skew())
	keepRun(t, c, workload, timeline)
	ctx, cancel := context.WithTimeout(t.Context(), *flags.length+healing)
	defer cancel()
	if err := workload.Prepare(ctx); err != nil {
		t.Fatal(err)
	}
	turnover := nemesis.Turnover{Nodes: c.Nodes()[stage.Nodes-stage.Turns:], Random: rand.New(rand.NewPCG(seed, 1))}
	spells, err := suffer(ctx, c, workload, timeline, &turnover)
	if err != nil {
		t.Fatal(err)
	}
	c.Recover()
	if stage.Turns > 0 {
		t.Logf("%d members left, and %d were lost with their disks; all came back with empty ones", turnover.Left, turnover.Lost)
		requireSpread(t, c)
	}
	finish(t, workload)
	requireEqualReplicas(t, c)
	succeed(t, c, workload)
	t.Logf("nodes have taken or been given %v snapshots", snapshots(c))
	for _, spell := range spells {
		if spell.Fault == nemesis.Fill {
			workload.DiskFull(spell.Began.Add(-filling), spell.Ended.Add(emptying))
		}
	}
	h := checkHistory(t, workload)
	var over time.Duration
	for _, spell := range spells {
		s := suffered{spell.Event, workload.At(spell.Began), workload.At(spell.Ended)}
		if o := s.denied(h); o != nil {
			t.Errorf("%v had no effect from %v to %v: %v", s.Event, s.began, s.ended, o)
		}
		all.suffer(h, s)
		over = max(over, s.ended)
	}
	all.look(h, c, over)
}

// suffer lets the workload work until the timeline is over, and the members are back that left.
func suffer(ctx context.Context, c *cluster.Cluster, workload *clients.Workload, timeline nemesis.Timeline,
	turnover *nemesis.Turnover) ([]nemesis.Interval, error) {
	working, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		workload.Run(working)
		close(done)
	}()
	back := turnover.Start(ctx, c)
	spells, err := timeline.Run(ctx, c)
	err = errors.Join(err, back())
	stop()
	<-done
	return spells, err
}
