package namespace

import (
	"fmt"
	"slices"

	"ursula/core/stream"
)

// Used is a bucket's usage in some or all groups.
type Used struct {
	Streams int64 `json:"streams"`
	Bytes   int64 `json:"bytes"`
}

// UsedBy returns what counts toward a bucket's limits.
func UsedBy(u stream.BucketUsage) Used {
	return Used{Streams: u.Streams + u.DeletedStreams, Bytes: u.Bytes + u.MetadataBytes}
}

// Plus returns the sum.
func (u Used) Plus(v Used) Used { return Used{u.Streams + v.Streams, u.Bytes + v.Bytes} }

// Limited reports whether the bucket has a limit on streams or bytes.
func (s Settings) Limited() bool { return s.MaxStreams > 0 || s.MaxBytes > 0 }

// Admit returns an error that wraps stream.ErrBucketFull if adding more to the current usage would
// exceed a limit.
func (s Settings) Admit(has, more Used) error {
	switch sum := has.Plus(more); {
	case s.MaxStreams > 0 && more.Streams > 0 && sum.Streams > int64(s.MaxStreams):
		return fmt.Errorf("%w: max_streams is %d and the bucket has %d, counting deleted streams that forks still read",
			stream.ErrBucketFull, s.MaxStreams, has.Streams)
	case s.MaxBytes > 0 && more.Bytes > 0 && sum.Bytes > int64(s.MaxBytes):
		return fmt.Errorf("%w: max_bytes is %d, the bucket has %d, counting metadata, and the request needs %d more",
			stream.ErrBucketFull, s.MaxBytes, has.Bytes, more.Bytes)
	}
	return nil
}

// Count is the usage of each bucket in the groups that one node leads.
type Count struct {
	Groups []uint32        `json:"groups"`
	Used   map[string]Used `json:"used"`
}

// Total sums the nodes' counts. During a change of leader, two nodes may count a group, or none. In
// the first case Total returns last, the previous total. A total decreases only if each of the
// given groups was counted.
func Total(last map[string]Used, counts []Count, groups []uint32) map[string]Used {
	total, counted := make(map[string]Used), make(map[uint32]bool)
	for _, c := range counts {
		for _, id := range c.Groups {
			if counted[id] {
				return last
			}
			counted[id] = true
		}
		for bucket, used := range c.Used {
			total[bucket] = total[bucket].Plus(used)
		}
	}
	if !slices.ContainsFunc(groups, func(id uint32) bool { return !counted[id] }) {
		return total
	}
	for bucket, used := range last { // the missing groups may hold the difference
		now := total[bucket]
		total[bucket] = Used{max(now.Streams, used.Streams), max(now.Bytes, used.Bytes)}
	}
	return total
}
