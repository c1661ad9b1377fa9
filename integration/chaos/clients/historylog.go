package clients

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/linear"
)

// historyLog records the operations and violations of all clients. It is safe for concurrent use.
type historyLog struct {
	begin time.Time
	skew  time.Duration

	mu         sync.Mutex
	ops        []linear.Op
	finals     []linear.Final
	violations []string
	done       map[string]int        // successes by kind of operation
	healthy    time.Time             // when the last fault ended; zero while one may be active
	hindered   [hindrances]time.Time // when each hindrance ends
}

// count records a success of each kind.
func (n *historyLog) count(kinds ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, kind := range kinds {
		n.done[kind]++
	}
}

// settled reports whether the cluster has had time to recover from its last fault.
func (n *historyLog) settled() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.healthy.IsZero() && time.Since(n.healthy) >= recovery
}

// now is the time since the history began, by the monotonic clock.
func (n *historyLog) now() time.Duration { return time.Since(n.begin) }

func (n *historyLog) add(o linear.Op) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ops = append(n.ops, o)
}

func (n *historyLog) addFinals(finals []linear.Final) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.finals = append(n.finals, finals...)
}

// addRestored records the final states on a restored node. If the original nodes agreed on a stream
// that an unanswered write may since have changed, the restored state replaces theirs. Theirs
// remains in the history as reads.
func (n *historyLog) addRestored(finals []linear.Final) {
	late := n.unanswered()
	n.mu.Lock()
	defer n.mu.Unlock()
	before, after := disputed(n.finals), disputed(slices.Concat(n.finals, finals))
	n.finals = slices.DeleteFunc(n.finals, func(f linear.Final) bool {
		return slices.Contains(late, f.Stream) && slices.Contains(after, f.Stream) && !slices.Contains(before, f.Stream)
	})
	n.finals = append(n.finals, finals...)
}

// unanswered returns the stream of each write that may still happen.
func (n *historyLog) unanswered() (streams []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, o := range n.ops {
		if o.Outcome == linear.Unknown && o.Kind != linear.Read && o.Kind != linear.Head {
			streams = append(streams, o.Stream)
		}
	}
	return streams
}

func (n *historyLog) violation(format string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.violations = append(n.violations, fmt.Sprintf("%v: ", n.now())+fmt.Sprintf(format, args...))
}

// unrenewed sets Unrenewed on the reads that overlap an interval.
func (n *historyLog) unrenewed(from, to time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.ops {
		o := &n.ops[i]
		o.Unrenewed = o.Unrenewed || o.Kind == linear.Read && o.Returned >= from && o.Invoked <= to
	}
}

// copy returns the history so far, without the data of live readers, and the violations.
func (n *historyLog) copy() (linear.History, []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return linear.History{Skew: n.skew, Ops: slices.Clone(n.ops), Finals: slices.Clone(n.finals)}, slices.Clone(n.violations)
}

// The kinds of operations that Done counts, in addition to those of package linear.
const (
	kindProducer     = "append of a producer"
	kindRange        = "append with a sequence range"
	kindConditional  = "conditional append"
	kindUnmet        = "refused conditional append"
	kindBatch        = "batch"
	kindTransaction  = "transaction"
	kindFork         = "fork"
	kindCopy         = "fork across buckets"
	kindForkedDelete = "delete of a forked source"
	kindExpiry       = "end of a TTL"
	kindSSE          = "SSE"
	kindLongPoll     = "long-poll"
	kindExcerpt      = "read of a part of a stream"
	kindListing      = "listing"
	kindSnapshot     = "snapshot"
	kindAttributes   = "attributes"
	kindBucketCreate = "create of a bucket"
	kindBucketDelete = "delete of a bucket"
	kindRecords      = "read by record"
	kindStaleEpoch   = "refused stale epoch"
	kindNewEpoch     = "append in a new epoch"
	kindRevival      = "long append to a revived stream"
	kindTrim         = "trim"
	kindBootstrap    = "bootstrap"
	kindTrimmedFork  = "fork during a trim"
	kindSeq          = "append with Stream-Seq"
	kindStaleSeq     = "refused stale Stream-Seq"
	kindAwareness    = "awareness"
	kindPipeline     = "pipeline"
	kindSeqPipeline  = "pipeline of a producer"
	kindRegeneration = "regenerated answer"
	kindSubOffset    = "fork at a sub-offset"
	kindExpiresAt    = "end at Stream-Expires-At"
	kindFollowList   = "list of streams followed"
	kindFollowPrefix = "prefix followed"
	kindUsage        = "usage"
	kindQuota        = "refusal by a quota"
	kindPurge        = "purge"
	kindRoot         = "subscription at the root of a bucket"
	kindClaim        = "claim"
	kindAck          = "ack"
	kindRelease      = "release"
	kindFenced       = "refused stale lease"
	kindWebhook      = "webhook"
	kindCallback     = "callback"
)

// Kinds returns all kinds of operations. A long run in which one never succeeds proves nothing
// about it.
func Kinds() []string {
	return []string{
		string(linear.Create), string(linear.Append), string(linear.Close), string(linear.Delete), string(linear.Head), string(linear.Read),
		kindProducer, kindRange, kindConditional, kindUnmet, kindBatch, kindTransaction, kindFork, kindCopy, kindForkedDelete,
		kindExpiry, kindSSE, kindLongPoll, kindListing, kindSnapshot, kindAttributes, kindBucketCreate, kindBucketDelete,
		kindRecords, kindStaleEpoch, kindTrim, kindBootstrap, kindTrimmedFork, kindUsage, kindQuota, kindPurge,
		kindMessageOffsets, kindYjs, kindTrimmedYjs,
		kindSeq, kindStaleSeq, kindSubOffset, kindExpiresAt, kindClaim, kindAck, kindRelease, kindFenced, kindWebhook, kindCallback, kindRoot,
		kindFollowList, kindFollowPrefix, kindPipeline, kindSeqPipeline, kindRegeneration,
		kindFold, kindTrimmedFold, kindAwareness, kindNewEpoch, kindRevival, kindExcerpt, kindDefaultTTL, kindRetention,
	}
}

// KindsOf returns the kinds of which an operation is a success.
func KindsOf(o *linear.Op) (kinds []string) {
	ok := o.Outcome == linear.OK
	named := func(prefix string) bool { return strings.HasPrefix(o.Stream, prefix) }
	appended, created := ok && o.Kind == linear.Append, present(o) && o.Kind == linear.Create
	for _, rule := range []struct {
		kind    string
		applies bool
	}{
		{string(o.Kind), ok && !o.OnBucket()},
		{kindProducer, appended && o.Producer > 0},
		{kindRange, appended && o.Producer == rangeProducer && !isPair(o.Stream)},
		{kindConditional, appended && o.Conditional && !isDocument(o.Stream)},
		{kindUnmet, o.Outcome == linear.Unmet},
		{kindTransaction, appended && isPair(o.Stream)},
		{kindSnapshot, appended && isDocument(o.Stream) && !inAttributes(o.Stream)},
		{kindAttributes, appended && inAttributes(o.Stream)},
		{kindFork, created && (named("fork/") || named("heir/"))},
		{kindCopy, created && named("fork/copy/")},
		{kindForkedDelete, o.Kind == linear.Delete && answered(o) && named("left/")},
		{kindExpiry, o.Outcome == linear.Absent && named("mayfly/")},
		{kindBucketCreate, created && o.OnBucket()},
		{kindBucketDelete, ok && o.Kind == linear.Delete && o.OnBucket()},
	} {
		if rule.applies {
			kinds = append(kinds, rule.kind)
		}
	}
	return kinds
}
