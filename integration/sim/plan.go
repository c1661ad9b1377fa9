package sim

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/base/feature"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Plan is the cluster that a seed stands for. A test may change it before it calls Run.
type Plan struct {
	Seed   uint64
	Length time.Duration // duration of the faults
	Mix    Mix

	Nodes, Edges int // one node is a standalone server
	// Config is what all servers have in common; Config.Cold.Store names their object store.
	Config     config.Config
	Choices    Choices // the settings in which servers differ
	Shards     int     // shards per journal
	PerNode    int     // see server.Environment.GroupsPerNode
	BatchBytes int     // see server.Environment.BatchBytes
	// FlushRanges is server.Environment.FlushRanges.
	FlushRanges int

	// Dense gives more episodes with fewer requests each, holds goroutines, restarts nodes on full
	// disks, and adds forks.
	Dense bool

	// Steady makes a few clients work without a pause, instead of many in bursts. The network is
	// slow then, so that a client is nearly always in the middle of a request, at little cost in
	// CPU time.
	Steady bool

	// FeatureVersion is the highest that the initial members support. 0 stands for that of this
	// build.
	FeatureVersion uint64

	Skew time.Duration // the most by which two clocks differ

	// The usual latencies. Each operation takes between once and twice as long.
	NetworkLatency, SyncLatency, StoreLatency time.Duration
	// ExactSyncs makes each sync take exactly SyncLatency.
	ExactSyncs bool
	// UploadTime is how much longer the upload of a new cold object takes while the clients work.
	// If it is not 0, the flushers are saturated.
	UploadTime time.Duration

	// Grows says that the standalone node becomes one of three members.
	Grows bool
}

// StoreURL names the object store that the nodes of a plan share, if they share one.
const StoreURL = "s3://simulation/first"

// NewPlan draws a plan. Sizes and intervals are small, so that a few minutes of light
// traffic rotate segments, take snapshots, flush, evict and collect garbage.
func NewPlan(seed uint64, length time.Duration) Plan {
	p := Plan{Seed: seed, Length: length, Mix: Mix{Seed: seed}, Config: config.Default()}
	r, c := p.Rand("plan"), &p.Config
	p.Nodes = pick(r, 1, 1, 3, 3, 3, 3, 3, 3, 4, 5)
	if p.Nodes > 3 || r.IntN(2) == 0 {
		c.Cold.Store.URL = StoreURL
	}
	if p.Nodes > 1 {
		p.Edges = pick(r, 0, 0, 1, 1, 2)
		p.Skew = pick(r, 0, 0, 2*time.Second, 30*time.Second)
	}
	p.Shards = pick(r, 1, 1, 2)
	p.NetworkLatency = pick(r, 50*time.Microsecond, 300*time.Microsecond, 2*time.Millisecond)
	p.SyncLatency = pick(r, 100*time.Microsecond, time.Millisecond, 5*time.Millisecond)
	p.StoreLatency = pick(r, time.Millisecond, 15*time.Millisecond)

	c.Groups = pick(r, 1, 2, 2, 3)
	c.SegmentBytes = pick[int64](r, 32<<10, 64<<10, 128<<10)
	// Nearly every operation on an idle stream is a cache miss.
	c.Limits.CacheStreams = 1 + int(seed%4)
	c.Hot.Bytes = pick[int64](r, 256<<10, 512<<10, 4<<20)
	if p.StoreLatency > time.Millisecond {
		// Bytes leave memory only after they are in the store, and no flush runs during a
		// checkpoint: about five requests, or 75 to 150 ms here. A burst appends over 200 KB in
		// that time, and only half of the budget is above the flush watermark. A smaller budget
		// must refuse appends with 503, which the clients would report as an outage.
		c.Hot.Bytes = max(c.Hot.Bytes, 1<<20)
	}
	c.Cold.Interval = pick(r, 3*time.Second, 10*time.Second, time.Minute)
	c.Cold.Grace = pick(r, time.Minute, 5*time.Minute)
	c.Cold.CacheBytes = pick[int64](r, 0, 4<<20)
	c.Cluster.ReplaceAfter = pick(r, 15*time.Second, 15*time.Second, 10*time.Minute)
	c.HTTPFront = pick(r, config.HTTPFast, config.HTTPFast, config.HTTPFast, config.HTTPStandard)
	p.PerNode = pick(r, 1, 1, 1, 1, 1, 1, 2, 4) // CPU time grows with the number of groups
	c.Access.Insecure, c.AllowLoopbackWebhooks = true, true
	return p
}

// NewSwarmPlan is NewPlan for the exploration of seeds. Every third seed has five nodes, a shared
// store and edges, and some clusters begin below the newest feature version.
func NewSwarmPlan(seed uint64, length time.Duration) Plan {
	p := NewPlan(seed, length)
	r := p.Rand("swarm")
	if seed%3 == 0 {
		p.Nodes, p.Edges, p.Config.Cold.Store.URL = 5, pick(r, 1, 1, 2), StoreURL
	}
	p.Config.Hot.Bytes *= 4 // a burst of large appends must fit, or the server rightly refuses some
	if p.Nodes > 1 && r.IntN(4) == 0 {
		if version := feature.Oldest + p.Rand("release").Uint64N(feature.Newest-feature.Oldest+1); version < feature.Newest {
			p.FeatureVersion = version
		}
	}
	if p.Edges > 0 && r.IntN(2) == 0 {
		// Edges serve from checkpoints, so short-lived streams must get into one.
		p.Config.Cold.Interval = time.Second
	}
	memory := pick[int64](p.Rand("memory"), config.MinMemory, config.MinMemory, 512<<20, 1<<30, 2<<30)
	if p.Shards > 1 { // with less, a journal has one shard
		memory = config.AmpleMemory
	}
	p.Config = p.Config.FitMemory(memory)
	p.FlushRanges = pick(p.Rand("pieces"), 0, 1, 2, 5)
	p.Steady = p.Nodes > 1 && r.IntN(2) == 0
	if p.Steady {
		p.NetworkLatency = pick(r, 4*time.Millisecond, 10*time.Millisecond)
	}
	return p
}

// StartsIn reports whether a stream of the default bucket is in a group until that group splits.
func (p Plan) StartsIn(group uint32, name string) bool {
	return slot.First(uint32(p.Config.Groups), group).HasKey("v1/" + name)
}

// Rand returns the random numbers of the seed for one purpose. Drawing more for one purpose
// does not change those of another.
func (p Plan) Rand(purpose string) *rand.Rand { return seeded(p.Seed, purpose) }

// String describes the plan in one line.
func (p Plan) String() string {
	c := p.Config
	return fmt.Sprintf("seed %d: %v, %d nodes, %d edges, %d groups, %d for each node, %d shards, objects in %v, segments of %d KiB, %d KiB hot, "+
		"%d MiB of memory, checkpoints every %v, skew %v, latency of network %v, disk %v, store %v, feature version %d, "+
		"pages of %d bytes, entries of %d, pieces of %d ranges",
		p.Seed, p.Length, p.Nodes, p.Edges, c.Groups, p.PerNode, p.Shards, c.Cold.Store, c.SegmentBytes>>10, c.Hot.Bytes>>10,
		c.Memory>>20, c.Cold.Interval, p.Skew, p.NetworkLatency, p.SyncLatency, p.StoreLatency, cmp.Or(p.FeatureVersion, feature.Newest),
		c.Limits.PageBytes, cmp.Or(int64(p.BatchBytes), c.SegmentBytes/4), cmp.Or(p.FlushRanges, stream.PieceRanges))
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// between draws a duration. Each order of magnitude is equally likely.
func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64()))
}
