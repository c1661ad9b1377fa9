package goals

// Growth returns the goals of a cluster in which each group is on three of nine nodes, beside three nodes that
// have every group, on one machine.
func Growth() []Goal {
	cpu := func(run, target string) Measure { return Measure{run, target, "server CPU"} }
	return []Goal{
		{What: "500 streams, CPU of an append, all nodes", Of: cpu("append-500", "many"), Factor: 1.2, Beside: cpu("append-500", "few")},
		{What: "500 streams for each three nodes, the same", Of: cpu("alike", "many"), Factor: 1.2, Beside: cpu("alike", "few")},
		{What: "500 streams, 1000 appends a second, p99 while a node joins", Of: Measure{"joining", "many", "latency p99"},
			Factor: 1.5, Beside: Measure{"calm", "many", "latency p99"}},
	}
}
