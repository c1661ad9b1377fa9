package node

import (
	"context"
	"time"

	"ursula/core/base/ask"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Nodes hear of a count with the question for the next one. So a limit may be exceeded by what is written within twice countEvery, or
// until another node leads group 0, and somewhat more with thousands of buckets that have limits.
const (
	countEvery   = 250 * time.Millisecond // between two counts of what buckets with limits have
	countTimeout = time.Second            // for the answers of members
)

// limitBuckets counts, while this node leads group 0, what buckets with limits have, and tells all nodes.
func (n *Node) limitBuckets(ctx context.Context) {
	n.settings.attend(ctx, countEvery, namespace.Settings.Limited, func(ctx context.Context, limited map[string]namespace.Settings) {
		if n.term(metadataGroup) != 0 {
			n.count(ctx, limited)
		}
	})
}

func (n *Node) count(ctx context.Context, limited map[string]namespace.Settings) {
	last := make(map[string]namespace.Used, len(limited))
	for bucket := range limited {
		last[bucket] = n.used(bucket)
	}
	counts := []namespace.Count{n.Count(last)}
	if c := n.options.Cluster; c != nil && c.Count != nil {
		for _, count := range ask.All(ctx, countTimeout, c.Peers(), func(ctx context.Context, member string) (namespace.Count, error) {
			return c.Count(ctx, member, last)
		}) {
			counts = append(counts, count)
		}
	}
	total := namespace.Total(last, counts, n.Groups())
	n.totals.Store(&total)
}

// Count takes over what buckets have in all groups, and returns what they have in those that this node leads.
func (n *Node) Count(totals map[string]namespace.Used) namespace.Count {
	n.totals.Store(&totals)
	count := namespace.Count{Used: make(map[string]namespace.Used)}
	for _, g := range n.replicas() {
		if !g.engine.Leads() {
			continue
		}
		count.Groups = append(count.Groups, g.id)
		g.engine.Replica().View(func(m *stream.Machine) {
			for bucket := range totals {
				if u := namespace.UsedBy(m.BucketUsage(bucket, 0)); u != (namespace.Used{}) {
					count.Used[bucket] = count.Used[bucket].Plus(u)
				}
			}
		})
	}
	return count
}

// used returns what a bucket with limits has in all groups, as the last count says.
func (n *Node) used(bucket string) namespace.Used {
	if totals := n.totals.Load(); totals != nil {
		return (*totals)[bucket]
	}
	return namespace.Used{}
}
