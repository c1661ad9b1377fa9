package goals

// Edges returns the goals of edges, on the machine of their cluster.
func Edges() []Goal {
	readers := func(target, figure string) Measure { return Measure{"fanout-10000", target, figure} }
	polls := func(target string) Measure { return Measure{"polls-500", target, "wake p99"} }
	appends := func(target string) Measure { return Measure{"append-500", target, "server CPU"} }
	paced := func(target string) Measure { return Measure{"append-paced", target, "latency p50"} }
	return []Goal{
		{What: "10,000 live readers at two edges, CPU a delivery", Of: readers("edges", "server CPU"),
			Factor: 1, Beside: readers("electric", "server CPU")},
		{What: "10,000 live readers at two edges, memory of each", Of: readers("edges", "server RSS per subscriber"), Bound: 8 << 10},
		{What: "10,000 live readers at two edges, p99", Of: readers("edges", "latency p99")},
		{What: "500 equal long-polls, p99", Of: polls("edge"), Bound: 50, Factor: 1, Beside: polls("leader")},
		{What: "500 streams, CPU an append, all processes", Of: appends("edge"), Factor: 1.5, Beside: appends("leader")},
		{What: "500 streams, 2000 appends a second, p50", Of: paced("edge"), Bound: 1, Factor: 1, Beside: paced("leader")},
		{What: "64 MiB from a warm cache, CPU", Of: Measure{"catchup-warm", "edge", "server CPU per pass"}, Bound: 30},
	}
}
