package linear

import (
	"fmt"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// OnBucket reports whether the operation is on a bucket, whose name has a leading slash and no
// other.
func (o *Op) OnBucket() bool { return strings.LastIndexByte(o.Stream, '/') == 0 }

// bucketState is the model of a bucket: whether it exists, and which of its streams do.
type bucketState struct {
	exists  bool
	streams uint64 // a bit for each; a bucket has 64 names at most
}

// change is an operation as the search of a bucket sees it.
type change struct {
	*Op
	stream uint64 // the stream's bit; 0 for the bucket
}

// bucketModel returns the sequential model of a bucket. As with streams, an operation of unknown
// outcome that has no effect may be linearized only after all responses, because each other
// position would double the search.
func bucketModel(operations []porcupine.Operation) porcupine.Model {
	type searched struct {
		bucketState
		answers int // answered operations not linearized yet
	}
	var first searched
	for _, o := range operations {
		if o.Input.(*change).Outcome != Unknown {
			first.answers++
		}
	}
	return porcupine.Model{
		Init: func() any { return first },
		Step: func(state, input, _ any) (bool, any) {
			s, c := state.(searched), input.(*change)
			ok, next := s.step(c)
			if c.Outcome != Unknown {
				return ok, searched{next, s.answers - 1}
			}
			return ok && (next != s.bucketState || s.answers == 0), searched{next, s.answers}
		},
		DescribeOperation: func(input, _ any) string { return input.(*change).String() },
	}
}

// step reports whether c's response is valid in this state, and returns the next state. As with
// streams, an operation of unknown outcome takes effect if it can.
func (s bucketState) step(c *change) (bool, bucketState) {
	if c.stream == 0 {
		return s.stepBucket(c.Op)
	}
	here, with, without := s.streams&c.stream != 0, s, s
	with.streams |= c.stream
	without.streams &^= c.stream
	switch {
	case c.Kind == Create && c.Outcome == Unknown && !s.exists:
		return true, s
	case c.Kind == Create && c.Outcome == Unknown:
		return true, with
	case c.Kind == Create && c.Outcome == Absent:
		return !s.exists, s
	case c.Kind == Create && c.Outcome == OK:
		return s.exists && !here, with
	case c.Outcome == Unknown: // a deletion
		return true, without
	case c.Outcome == Absent:
		return !here, s
	case c.Kind == Delete:
		return here, without
	}
	return here, s
}

// stepBucket is step for an operation on the bucket itself.
func (s bucketState) stepBucket(o *Op) (bool, bucketState) {
	empty := s.exists && s.streams == 0
	switch {
	case o.Outcome == Absent:
		return !s.exists, s
	case o.Outcome == NotEmpty:
		return s.streams != 0, s
	case o.Kind == Create && o.Outcome == OK:
		return !s.exists, bucketState{exists: true}
	case o.Kind == Create && o.Outcome == Unknown:
		s.exists = true
	case o.Kind == Delete && (o.Outcome == OK || empty):
		return empty, bucketState{}
	case o.Outcome == Unknown:
		return true, s
	}
	return s.exists, s
}

// checkBuckets checks that each bucket is linearizable together with its streams: no stream is
// created in a missing bucket, and no bucket is deleted while it has streams.
func checkBuckets(h *History, limit time.Duration) (v Verdict) {
	names, changes := changesOf(h)
	for _, bucket := range names {
		switch result, info := newBudget(limit).search(bucketModel(changes[bucket]), changes[bucket]); result {
		case porcupine.Illegal:
			v.Faults = append(v.Faults, Fault{bucket, NotLinear, describeBucketFailure(changes[bucket], longest(info))})
		case porcupine.Unknown:
			v.Undecided = append(v.Undecided, bucket)
		}
	}
	return v
}

// changesOf returns the buckets of a history, and the operations to linearize for each.
func changesOf(h *History) (names []string, changes map[string][]porcupine.Operation) {
	changes = map[string][]porcupine.Operation{}
	streams := map[string]map[string]uint64{} // by bucket and name
	for i := range h.Ops {
		o := &h.Ops[i]
		if !strings.HasPrefix(o.Stream, "/") || o.Outcome == Refused || o.Outcome == Unknown && o.Kind != Create && o.Kind != Delete {
			continue
		}
		name, _, _ := strings.Cut(o.Stream[1:], "/")
		bucket := "/" + name
		if streams[bucket] == nil {
			names, streams[bucket] = append(names, bucket), map[string]uint64{}
		}
		bits := streams[bucket]
		if bits[o.Stream] == 0 && !o.OnBucket() {
			bits[o.Stream] = 1 << len(bits)
		}
		end := o.Returned
		if o.Outcome == Unknown {
			end = never
		}
		changes[bucket] = append(changes[bucket], porcupine.Operation{
			ClientId: o.Client, Input: &change{o, bits[o.Stream]}, Call: int64(o.Invoked), Return: int64(end),
		})
	}
	return names, changes
}

// describeBucketFailure describes a bucket's longest partial linearization, and the first response
// that it cannot explain.
func describeBucketFailure(all, explained []porcupine.Operation) string {
	at, done := bucketState{}, map[*Op]bool{}
	for _, operation := range explained {
		c := operation.Input.(*change)
		done[c.Op] = true
		_, at = at.step(c)
	}
	ops := make([]*Op, len(all))
	for i := range all {
		ops[i] = all[i].Input.(*change).Op
	}
	return fmt.Sprintf("explained %d of %d operations; then there is a bucket: %v, with the streams %b, which does not fit %v",
		len(explained), len(all), at.exists, at.streams, earliest(ops, done))
}
