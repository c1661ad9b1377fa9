package sim

const (
	// thinning divides the clients' bursts in a dense plan.
	thinning = 8
	// largestSmallPage is the largest limit on a catch-up read that fitLimits draws.
	largestSmallPage = 8 << 10
)

// fitDensity makes most dense clusters small, because CPU time grows with the servers and groups.
// The others can still split.
func fitDensity(p Plan) Plan {
	if p.Dense && !p.Mix.Has("mode/any size", 6) {
		p.Nodes, p.Edges, p.PerNode, p.Config.Groups = min(p.Nodes, 3), min(p.Edges, 1), 1, min(p.Config.Groups, 2)
	}
	return p
}

// fitLimits draws limits that ordinary appends exceed. Saturation needs the throughput of the usual
// ones.
func fitLimits(p Plan) Plan {
	if !p.Dense || p.UploadTime > 0 {
		return p
	}
	if p.Mix.Has("mode/small pages", 2) {
		p.Config.Limits.PageBytes = pick[int64](p.Rand("pages"), 300, 2<<10, largestSmallPage)
	}
	if p.Mix.Has("mode/small entries", 2) {
		p.BatchBytes = pick(p.Rand("entries"), 128, 512, 2<<10)
	}
	return p
}
