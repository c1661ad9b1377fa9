package stream

import (
	"bytes"
	"slices"
	"testing"

	"ursula/core/base/feature"
)

const manyProducers = 2 * keptProducers

// newCrowdedStream returns a stream to which one ordinary and n temporary producers have appended.
func newCrowdedStream(t *testing.T, featureVersion uint64, n int) *sharedStream {
	x := newSharedStream(t, featureVersion, 0)
	x.want(x.append("named", 0), nil, false)
	for i := range n {
		x.want(x.append(temporaryID(i), 0), nil, false)
	}
	return x
}

func (x *sharedStream) close() Result {
	r, _ := x.m.Apply(&Command{Op: OpAppend, Name: "v1/a/s", Close: true, Producer: Producer{ID: temporaryID(-1)}, Now: x.now}, nil)
	return r
}

// expire does what a leader does in one poll, and returns the number of commands.
func (x *sharedStream) expire() int {
	due, _ := x.m.Due(x.now, 0, 10)
	for _, name := range due {
		x.m.Apply(&Command{Op: OpExpire, Name: name, Now: x.now}, nil)
	}
	return len(due)
}

// idle lets time pass in which only the leader is active, and returns the number of its commands.
func (x *sharedStream) idle(ms int64) (commands int) {
	for end := x.now + ms; x.now < end; {
		x.now = min(end, x.now+minute/2)
		commands += x.expire()
	}
	return commands
}

func (x *sharedStream) wantProducers(n int) {
	x.Helper()
	if got := x.state().producers.len(); got != n {
		x.Fatalf("at %d ms: %d producers, want %d", x.now, got, n)
	}
}

func (x *sharedStream) spill() {
	p := x.m.BeginSpill(SpillOptions{})
	if err := p.Write(); err != nil || !x.m.EndSpill(p) {
		x.Fatal("no spill:", err)
	}
}

func TestAClosedStreamForgetsItsTemporaryProducers(t *testing.T) {
	for _, n := range []int{manyProducers, 4 * manyProducers} {
		x := newCrowdedStream(t, feature.ProducerExpiry, n)
		x.want(x.close(), nil, false)
		commands := x.idle(producerRetention + maxIdleGap - 1)
		x.wantProducers(n + 2)
		if commands += x.idle(60 * minute); commands != 2 {
			t.Errorf("%d commands for %d producers, want 2", commands, n)
		}
		x.wantProducers(3)
		tail := x.state().tail
		x.want(x.append(temporaryID(0), 0), ErrClosed, false)
		x.want(x.append(temporaryID(n-1), 0), nil, true)
		x.want(x.close(), nil, true)
		x.want(x.append("named", 0), nil, true)
		if x.state().tail != tail {
			t.Error("a retry was stored")
		}
	}
}

func TestOnlyClosedStreamsWithManyProducersForgetThem(t *testing.T) {
	open := newCrowdedStream(t, feature.ProducerExpiry, manyProducers)
	few := newCrowdedStream(t, feature.ProducerExpiry, keptProducers-1)
	few.close()
	old := newCrowdedStream(t, feature.ProducerExpiry-1, manyProducers)
	old.close()
	for _, x := range []*sharedStream{open, few, old} {
		for range 3 {
			if commands := x.idle(20 * minute); commands != 0 {
				t.Errorf("%d needless commands", commands)
			}
			x.m.Apply(&Command{Op: OpExpire, Name: "v1/a/s", Now: x.now}, nil)
		}
		x.want(x.append(temporaryID(0), 0), nil, true)
	}
}

func TestADeletedSourceForgetsItsTemporaryProducers(t *testing.T) {
	x := newCrowdedStream(t, feature.ProducerExpiry, manyProducers)
	x.m.Apply(&Command{Op: OpRetain, Name: "v1/a/s", ID: x.state().id, Ref: "fork", Now: x.now}, nil)
	x.m.Apply(&Command{Op: OpDelete, Name: "v1/a/s", Now: x.now}, nil)
	x.idle(20 * minute)
	x.wantProducers(2)
}

func TestReadsDoNotKeepTheProducersOfAClosedStream(t *testing.T) {
	x := newCrowdedStream(t, feature.ProducerExpiry, manyProducers)
	x.close()
	for range producerRetention / minute {
		x.wantProducers(manyProducers + 2)
		x.wait(minute)
		x.expire()
	}
	x.wantProducers(3)
}

func TestAClosedStreamRecognizesARetryDespiteWrongClocks(t *testing.T) {
	for _, jump := range []int64{11 * minute, 60 * minute, 1000 * maxSkew} {
		x := newCrowdedStream(t, feature.ProducerExpiry, manyProducers)
		x.close()
		x.expire()
		x.now += jump
		if x.idle(temporaryRetention) == 0 {
			t.Fatal("nothing is due after the jump")
		}
		x.want(x.append(temporaryID(0), 0), nil, true)
	}

	// A leader whose clock is an hour ahead alternates with one whose clock is right.
	x := newCrowdedStream(t, feature.ProducerExpiry, manyProducers)
	x.close()
	x.now += 60 * minute
	x.idle(maxIdleGap)
	x.now -= 60 * minute
	x.want(x.append(temporaryID(0), 0), nil, true)
	x.now += 60 * minute
	x.idle(temporaryRetention)
	x.want(x.append(temporaryID(0), 0), nil, true)
}

// The stream was closed at an earlier feature version, and is in the index when its producers
// expire.
func TestAStoredEntryForgetsItsProducersOnceItIsLoaded(t *testing.T) {
	x := newCrowdedStream(t, feature.ProducerExpiry-1, manyProducers)
	x.close()
	s := x.state()
	flush := &Flush{Object: 1, Size: int64(s.tail), Ranges: []FlushedRange{{Name: s.name, ID: s.id, To: s.tail}}}
	r, _ := x.m.Apply(&Command{Op: OpFlush, Flush: flush, Now: x.now}, nil)
	x.want(r, nil, false)
	m, err := newIndex(1000).ReadSnapshot(bytes.NewReader(portable(t, x.m)))
	if err != nil {
		t.Fatal(err)
	}
	x.m = m
	x.spill()
	m.local.rebuild(m) // as after a restart
	m.Apply(&Command{Op: OpUpgrade, FeatureVersion: feature.ProducerExpiry, Now: x.now}, nil)
	if commands := x.idle(60 * minute); commands != 0 {
		t.Fatalf("%d commands for an entry that nobody uses", commands)
	}
	if f := m.Fetch(s.name); f.Read() != nil || !m.Admit(f) {
		t.Fatal("the entry is not loaded")
	}
	for range 10 {
		x.spill()
		x.idle(minute)
	}
	x.wantProducers(3)
}

func TestTheQueueOfSurplusProducersIsBoundedAndForgetsRemovedStreams(t *testing.T) {
	x := newCrowdedStream(t, feature.ProducerExpiry, manyProducers)
	x.close()
	q := &x.m.local.surplus
	for i := range maxSurplusQueue {
		q.schedule(numberedName(i), 0)
	}
	x.m.Apply(&Command{Op: OpDelete, Name: "v1/a/s", Now: x.now}, nil)
	if names := tree(&q.due).Keys(); len(names) != maxSurplusQueue-1 || slices.Contains(names, "v1/a/s") {
		t.Errorf("%d streams are queued", len(names))
	}
}
