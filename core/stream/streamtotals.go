package stream

import "strings"

// streamTotals holds what some streams add to the totals of their group.
type streamTotals struct {
	streams, internal, expired int
	buckets                    map[string]*bucketTotals
	objects                    map[uint64]object // counters of the streams' ranges
}

// bucketTotals holds what some streams add to the usage of their bucket.
type bucketTotals struct {
	// entries counts the streams. Their group has an account for the bucket even if they count
	// toward nothing else.
	entries        int64
	streams, bytes int64
	overhead       Overhead
}

func newStreamTotals() streamTotals {
	return streamTotals{buckets: make(map[string]*bucketTotals), objects: make(map[uint64]object)}
}

// count adds a stream to the totals, or subtracts it if sign is -1.
func (t *streamTotals) count(s *state, sign int64) {
	b := bucketTotals{entries: 1, bytes: s.stored(), overhead: s.overhead()}
	t.streams += int(sign)
	if s.name.isInternal() {
		t.internal += int(sign)
	} else if s.isLive() {
		b.streams = 1
	}
	if s.expiredAt != 0 {
		t.expired += int(sign)
	}
	t.addBucket(s.name.Bucket(), b, sign)
	for i, r := range s.cold {
		var o object
		o.count(s.name, s.rangeBytes(i), sign)
		t.addObject(r.object, o)
	}
}

func (t *streamTotals) add(u *streamTotals) {
	t.streams, t.internal, t.expired = t.streams+u.streams, t.internal+u.internal, t.expired+u.expired
	for bucket, b := range u.buckets {
		t.addBucket(bucket, *b, 1)
	}
	for id, o := range u.objects {
		t.addObject(id, o)
	}
}

// addBucket keeps no bucket whose totals are all zero, so that only those with streams
// remain in the end.
func (t *streamTotals) addBucket(bucket string, b bucketTotals, sign int64) {
	sum := t.buckets[bucket]
	if sum == nil {
		sum = new(bucketTotals)
		t.buckets[strings.Clone(bucket)] = sum // the name may point into a log entry
	}
	sum.entries, sum.streams, sum.bytes = sum.entries+sign*b.entries, sum.streams+sign*b.streams, sum.bytes+sign*b.bytes
	sum.overhead.add(b.overhead, sign)
	if *sum == (bucketTotals{}) {
		delete(t.buckets, bucket)
	}
}

// addObject keeps no object whose counters are all zero, so that only those with ranges
// remain in the end.
func (t *streamTotals) addObject(id uint64, o object) {
	sum := t.objects[id]
	sum.ranges, sum.bytes, sum.names = sum.ranges+o.ranges, sum.bytes+o.bytes, sum.names+o.names
	if sum == (object{}) {
		delete(t.objects, id)
		return
	}
	t.objects[id] = sum
}
