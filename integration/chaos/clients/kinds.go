package clients

import (
	"strings"

	"ursula/integration/linear"
)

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
	kindListing      = "listing"
	kindSnapshot     = "snapshot"
	kindAttributes   = "attributes"
	kindBucketCreate = "create of a bucket"
	kindBucketDelete = "delete of a bucket"
	kindRecords      = "read by record"
	kindStaleEpoch   = "refused stale epoch"
	kindTrim         = "trim"
	kindBootstrap    = "bootstrap"
	kindTrimmedFork  = "fork during a trim"
	kindUsage        = "usage"
	kindQuota        = "refusal by a quota"
	kindPurge        = "purge"
	kindClaim        = "claim"
	kindAck          = "ack"
	kindRelease      = "release"
	kindFenced       = "refused stale lease"
	kindWebhook      = "webhook"
	kindCallback     = "callback"
)

// Kinds returns all kinds of operations. A long run in which one never succeeds proves nothing about it.
func Kinds() []string {
	return []string{
		string(linear.Create), string(linear.Append), string(linear.Close), string(linear.Delete), string(linear.Head), string(linear.Read),
		kindProducer, kindRange, kindConditional, kindUnmet, kindBatch, kindTransaction, kindFork, kindCopy, kindForkedDelete,
		kindExpiry, kindSSE, kindLongPoll, kindListing, kindSnapshot, kindAttributes, kindBucketCreate, kindBucketDelete,
		kindRecords, kindStaleEpoch, kindTrim, kindBootstrap, kindTrimmedFork, kindUsage, kindQuota, kindPurge,
		kindClaim, kindAck, kindRelease, kindFenced, kindWebhook, kindCallback,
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
