// Package goals defines performance goals and evaluates bench reports against them. It measures
// nothing.
//
// A run's name is its report's file name up to the first dot: append-1.json and append-1.2.json are
// two rounds of one run, whose medians are used.
package goals

import "slices"

// Measure names one figure of one target in a run.
type Measure struct{ Run, Target, Figure string }

// Goal is a bound of one figure.
type Goal struct {
	What string
	Of   Measure
	// Against names another target of the run. The figure is then the median of the rounds' ratios
	// to that target's.
	Against  string
	AtLeast  bool    // a lower bound; else an upper one
	Bound    float64 // in the unit of the figure
	Zero     bool    // a Bound of 0 is meant; otherwise it stands for none
	Factor   float64 // multiplies the figure that Baseline names; the product is added to Bound
	Baseline Measure // measured in the same run of the script, on the same machine
}

// unbounded reports whether the goal only displays its figure.
func (g Goal) unbounded() bool { return !g.Zero && g.Bound == 0 && g.Factor == 0 }

// Comparison returns the goals against other servers and other settings, and those of failover,
// many groups and replays.
func Comparison() []Goal {
	of := func(run, figure string) Measure { return Measure{run, "ursula", figure} }
	appends := func(what, run, against string, least float64) Goal {
		return Goal{What: what, Of: of(run, "throughput"), Against: against, AtLeast: true, Bound: least}
	}
	return append([]Goal{
		appends("one node / Electric, 500 writers", "electric-500", "electric", 1.4),
		appends("one node / Electric, 50 writers", "electric-50", "electric", 1.3),
		appends("one node / Electric, 1 writer", "electric-1", "electric", 1),
		appends("one node / Electric, 50 writers of 16 KiB", "electric-16KiB", "electric", 1.1),
		{What: "one node / Electric, CPU of a catch-up read", Of: of("electric-catchup", "server CPU per pass"), Against: "electric", Bound: 1},
		appends("three nodes / JetStream with syncs, 500 writers", "jetstream-500", "synced", 2),
		appends("three nodes / JetStream with syncs, 50 writers", "jetstream-50", "synced", 2.2),
		appends("three nodes / JetStream's default, 500 writers", "jetstream-500", "unsynced", 1.2),
		appends("three nodes / JetStream's default, 50 writers", "jetstream-50", "unsynced", 1),
		appends("256 groups / default, 500 writers", "groups-500", "default", 0.85),
		appends("256 groups / default, 50 writers", "groups-50", "default", 0.75),
		appends("tokens, producer headers and JSON / plain, 500 writers", "production-500", "plain", 0.85),
		appends("tokens, producer headers and JSON / plain, 50 writers", "production-50", "plain", 0.85),
		{What: "1,024 idle groups, cores of all nodes", Of: of("idle-1024", "server cores"), Bound: 0.1},
		{What: "1,024 idle groups, memory of the largest node", Of: of("idle-1024", "largest RSS"), Bound: 300e6},
		{What: "1,024 groups, time until all have leaders", Of: Measure{"ready-1024", "cluster", "ready after"}, Bound: 15},
		appends("one group / one stream of JetStream with syncs, 500 writers", "one-group-500", "synced", 0),
		appends("one group / one stream of JetStream with syncs, 50 writers", "one-group-50", "synced", 0),
		appends("one group / one stream of JetStream's default, 500 writers", "one-group-500", "unsynced", 0),
		appends("one group / one stream of JetStream's default, 50 writers", "one-group-50", "unsynced", 0),
		{What: "failover, median", Of: of("failover", "outage p50")},
		{What: "failover, maximum", Of: of("failover", "outage max")},
		{What: "failover, slowest read of history", Of: of("failover", "history read max"), Bound: 1000},
		{What: "failover with 1,024 groups, median", Of: of("failover-1024", "outage p50")},
		{What: "failover with 1,024 groups, maximum", Of: of("failover-1024", "outage max")},
	}, slices.Concat(soaks(), replays())...)
}

// soaks returns the goals of loads that last while the servers do their background work.
func soaks() []Goal {
	ratio := func(what, run, figure, against string, most float64) Goal {
		return Goal{What: what, Of: Measure{run, "ursula", figure}, Against: against, Bound: most}
	}
	list := []Goal{
		ratio("three nodes / their first seconds, p99", "soak", "latency p99", "first", 2),
		ratio("three nodes / their first seconds, p99.9", "soak", "latency p99.9", "first", 4),
		ratio("three nodes / their first seconds, CPU per append", "soak", "server CPU", "first", 0),
		ratio("three nodes, hastened / their first seconds, p99", "soak-three", "latency p99", "first", 0),
		ratio("three nodes, hastened / their first seconds, p99.9", "soak-three", "latency p99.9", "first", 0),
		ratio("one node, hastened / its first seconds, p99", "soak-one", "latency p99", "first", 0),
		ratio("one node, hastened / its first seconds, p99.9", "soak-one", "latency p99.9", "first", 0),
		ratio("three nodes / JetStream with syncs, p99", "soak-jetstream", "latency p99", "synced", 0.25),
		ratio("one node / Electric, p99", "soak-electric", "latency p99", "electric", 0.5),
		ratio("one node / Electric, p99.9", "soak-electric", "latency p99.9", "electric", 0.5),
		ratio("64 readers of cold history / none, p99 of appends", "soak-replay", "latency p99", "first", 2),
		{What: "64 readers of cold history, rate achieved", Of: Measure{"soak-replay", "ursula", "replayed"}, AtLeast: true, Bound: 15},
		ratio("as deployed / the first seconds, p99 of appends", "soak-deployed", "latency p99", "first", 0),
		ratio("as deployed / the first seconds, p99.9 of appends", "soak-deployed", "latency p99.9", "first", 4),
		ratio("as deployed / the first seconds, p99 of deliveries", "soak-deployed", "delivery p99", "first", 0),
		ratio("as deployed / the first seconds, p99.9 of deliveries", "soak-deployed", "delivery p99.9", "first", 4),
		{What: "as deployed, idle CPU", Of: Measure{"soak-deployed", "ursula", "idle CPU"}, AtLeast: true, Bound: 33},
	}
	for _, size := range []string{"256B", "16KiB"} {
		of := func(figure string) Measure { return Measure{"soak-" + size, "ursula", figure} }
		what := "60% of the peak rate with " + size + ", "
		list = append(list,
			Goal{What: what + "appends accepted, with no refusal", Of: of("accepted"), AtLeast: true, Bound: 99},
			// A backlog that grows evenly from the start has 1.5.
			Goal{What: what + "largest backlog growth, last third / middle third", Of: of("backlog growth"), Bound: 1.25})
	}
	return list
}

// replays returns the goals of reads from an object store as distant as S3, which
// integration/replay measures.
func replays() []Goal {
	of := func(run, target, figure string) Measure { return Measure{"replay-" + run, target, figure} }
	atNode := func(what, run string, most float64) Goal {
		return Goal{What: "waves at a node, " + what, Of: of(run, "node", "waves"), Bound: most}
	}
	beyond := func(target, what, run string, more float64) Goal {
		return Goal{What: "waves at the " + target + ", " + what, Of: of(run, target, "waves"), Bound: more, Factor: 1, Baseline: of(run, "node", "waves")}
	}
	ratio := func(what string, m Measure, against string, most float64) Goal {
		return Goal{What: what, Of: m, Against: against, Bound: most}
	}
	return []Goal{
		atNode("a chat in 11 objects by SSE", "sse", 3),
		atNode("a chat in 48 objects by SSE", "sse-long", 3),
		atNode("a chat in 11 objects by GET", "page", 3),
		atNode("11 forks", "forks", 3),
		atNode("by record number", "records", 4),
		beyond("edge", "a chat in 11 objects by SSE", "sse", 3),
		beyond("edge", "a chat in 48 objects by SSE", "sse-long", 3),
		beyond("edge", "a chat in 11 objects by GET", "page", 3),
		beyond("edge", "11 forks", "forks", 3),
		beyond("edge", "by record number", "records", 3),
		beyond("function", "a chat in 11 objects by GET", "page", 3),
		beyond("function", "11 forks, with one lookup for each of 10 ancestors", "forks", 3+10),
		atNode("a JSON bootstrap", "bootstrap-json", 4),
		atNode("a binary bootstrap", "bootstrap-binary", 4),
		{What: "waves at the edge, a new stream's first token", Of: of("first-token", "edge", "waves"), Zero: true},
		{What: "one replay of 200 MB", Of: of("large", "node", "rate"), AtLeast: true, Bound: 180},
		{What: "the same if the processes were four times as fast", Of: of("large-slowed", "node", "rate")},
		{What: "requests of that replay", Of: of("large", "node", "requests"), Bound: 30},
		{What: "the same after eight abandoned downloads", Of: of("abandoned", "node", "requests"), Factor: 1.1, Baseline: of("large", "node", "requests")},
		{What: "16 replays at once, bytes fetched / bytes read", Of: of("crowd", "node", "fetched / read"), Bound: 1.1},
		{What: "round trips at a follower, 2 MB by SSE", Of: of("trips-sse", "follower", "round trips"), Bound: 3},
		{What: "round trips at a follower, an inbox of 200", Of: of("trips-inbox", "follower", "round trips"), Bound: 4},
		ratio("CPU of a hot bootstrap / a plain read, JSON", of("hot-json", "bootstrap", "server CPU"), "plain", 2),
		ratio("CPU of a hot bootstrap / a plain read, binary", of("hot-binary", "bootstrap", "server CPU"), "plain", 2),
		ratio("the SDK's open() / the official client, download", of("open", "sdk", "download"), "official", 1.5),
		ratio("the SDK's open() / the official client, memory", of("open", "sdk", "memory"), "official", 2),
	}
}

// Cluster returns the goals of three nodes on one machine of two cores.
func Cluster() []Goal {
	of := func(run, figure string) Measure { return Measure{run, "cluster", figure} }
	single := func(run, figure string) Measure { return Measure{run, "single", figure} }
	return []Goal{
		{What: "500 streams, appends", Of: of("append-500", "throughput"), AtLeast: true, Bound: 15_000},
		{What: "500 streams, CPU an append, all nodes", Of: of("append-500", "server CPU"), Bound: 110},
		{What: "100 streams, p99", Of: of("append-100", "latency p99"), Bound: 25},
		{What: "1 stream, p50", Of: of("append-1", "latency p50"), Bound: 0.7, Factor: 3, Baseline: Measure{"datasync", "disk", "sync p50"}},
		{What: "1000 SSE subscribers, CPU a delivery", Of: of("fanout-1000", "server CPU"), Factor: 1.2, Baseline: single("fanout-1000", "server CPU")},
		head("500 clients", "head-500", "apart"), head("500 clients", "head-500", "single"),
		head("100 clients", "head-100", "apart"), head("100 clients", "head-100", "single"),
	}
}

// head compares a linearizable HEAD with a local one: on three independent servers that share the
// CPUs as the nodes do ("apart"), or on a single server with the whole load.
func head(load, run, baseline string) Goal {
	return Goal{What: "linearizable HEAD, " + load + ", CPU each, beside " + baseline, Of: Measure{run, "cluster", "server CPU"},
		Factor: 1.5, Baseline: Measure{run, baseline, "server CPU"}}
}

// Edges returns the goals of edges, on the machine of their cluster.
func Edges() []Goal {
	readers := func(target, figure string) Measure { return Measure{"fanout-10000", target, figure} }
	polls := func(target string) Measure { return Measure{"polls-500", target, "wake p99"} }
	appends := func(target string) Measure { return Measure{"append-500", target, "server CPU"} }
	paced := func(target string) Measure { return Measure{"append-paced", target, "latency p50"} }
	return []Goal{
		{What: "10,000 live readers at two edges, CPU a delivery", Of: readers("edges", "server CPU"),
			Factor: 1, Baseline: readers("electric", "server CPU")},
		{What: "10,000 live readers at two edges, memory of each", Of: readers("edges", "server RSS per subscriber"), Bound: 8 << 10},
		{What: "10,000 live readers at two edges, p99", Of: readers("edges", "latency p99")},
		{What: "500 equal long-polls, p99", Of: polls("edge"), Bound: 50, Factor: 1, Baseline: polls("leader")},
		{What: "500 streams, CPU an append, all processes", Of: appends("edge"), Factor: 1.5, Baseline: appends("leader")},
		{What: "500 streams, 2000 appends a second, p50", Of: paced("edge"), Bound: 1, Factor: 1, Baseline: paced("leader")},
		{What: "64 MiB from a warm cache, CPU", Of: Measure{"catchup-warm", "edge", "server CPU per pass"}, Bound: 30},
	}
}

// Growth returns the goals of a cluster in which each group is on three of nine nodes, beside three
// nodes that have every group, on one machine.
func Growth() []Goal {
	cpu := func(run, target string) Measure { return Measure{run, target, "server CPU"} }
	return []Goal{
		{What: "500 streams, CPU of an append, all nodes", Of: cpu("append-500", "many"), Factor: 1.2, Baseline: cpu("append-500", "few")},
		{What: "500 streams for each three nodes, the same", Of: cpu("alike", "many"), Factor: 1.2, Baseline: cpu("alike", "few")},
		{What: "500 streams, 1000 appends a second, p99 while a node joins / before", Of: Measure{"joining", "many", "latency p99"},
			Against: "before", Bound: 2},
	}
}

// Tokens returns the goals of token streams. The targets whose names begin with "old" run release
// 0.5.
func Tokens() []Goal {
	peak := func(what, target, against string, least float64) Goal {
		return Goal{What: "highest rate, " + what, Of: Measure{"peak", target, "peak"}, Against: against, AtLeast: true, Bound: least}
	}
	cpu := func(what, target, against string, most float64) Goal {
		return Goal{What: "CPU for a token at 2,000 a second, " + what, Of: Measure{"rate-2000", target, "server CPU"}, Against: against, Bound: most}
	}
	list := []Goal{
		peak("three nodes / JetStream's default", "direct", "jetstream", 1.3),
		peak("three nodes / JetStream with syncs", "direct", "jetstream-synced", 3),
		peak("direct / OLD", "direct", "old-direct", 1),
		peak("through an edge / OLD", "edge", "old-edge", 1),
		cpu("direct / OLD", "direct", "old-direct", 0.7),
		cpu("through an edge / OLD", "edge", "old-edge", 0.7),
		cpu("one node / Electric", "single", "electric", 0),
		{What: "median delivery at 2,000 a second, one node / Electric", Of: Measure{"rate-2000", "single", "delivery p50"}, Against: "electric", Bound: 1.3},
		{What: "bytes between servers for a token of 50 B at 1,000 a second", Of: Measure{"bytes", "direct", "bytes between servers"}, Bound: 600},
		{What: "bytes to a browser for such a token", Of: Measure{"browser", "direct", "bytes to a browser"}, Bound: 80},
	}
	for _, target := range []string{"direct", "edge"} {
		p50 := func(run, target string) Measure { return Measure{run, target, "delivery p50"} }
		list = append(list,
			Goal{What: "median delivery at 400 a second, " + target + " / OLD", Of: p50("rate-400", target), Against: "old-" + target, Bound: 1.1},
			Goal{What: "median delivery at 2,000 a second, " + target, Of: p50("rate-2000", target), Bound: 2, Factor: 1, Baseline: p50("rate-2000", "old-"+target)})
	}
	return list
}

// Year returns the goals of a group with ten times the stored streams of another.
func Year() []Goal {
	ratio := func(what, run, figure string, most float64) Goal {
		return Goal{What: "more / fewer streams, " + what, Of: Measure{run, "more", figure}, Against: "fewer", Bound: most}
	}
	rate := func(run string) Goal {
		g := ratio(run+" a second", run, "throughput", 0.9)
		g.AtLeast = true
		return g
	}
	return []Goal{
		rate("appends"),
		rate("creates"),
		ratio("CPU for an append", "appends", "server CPU", 0),
		ratio("CPU for a create", "creates", "server CPU", 0),
		ratio("p99 of appends", "steady", "latency p99", 1.5),
		ratio("memory beyond the caches", "memory", "value", 1.5),
		ratio("a split's pause", "splitting", "latency max", 1.5),
		ratio("a subscription's takeover", "takeover", "value", 2),
		ratio("CPU for that takeover", "takeover-cpu", "value", 0),
		ratio("replacing a node", "replacement", "value", 12),
		ratio("longest append meanwhile", "replacing", "latency max", 0),
		ratio("a restore", "restore", "value", 12),
	}
}
