package stream

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"ursula/core/base/feature"
	"ursula/integration/lib/testtier"
)

const minute = 60 * 1000

// sharedStream is a JSON stream that many producers write to.
type sharedStream struct {
	*testing.T
	m      *Machine
	now    int64
	limits Limits
}

func newSharedStream(t *testing.T, featureVersion uint64, limit int) *sharedStream {
	x := &sharedStream{T: t, m: NewMachine(0), now: 1, limits: Limits{limit}}
	x.m.featureVersion = featureVersion
	if r, _ := x.m.Apply(&Command{Op: OpCreate, Name: "v1/a/s", ContentType: "application/json", Expiry: Forever(), Now: 1}, nil); r.Err != nil {
		t.Fatal(r.Err)
	}
	return x
}

func temporaryID(i int) string {
	return fmt.Sprintf("%s%016x", TemporaryPrefix, uint64(i)*0x9e3779b97f4a7c15)
}

func (x *sharedStream) command(id string, seq uint64) Command {
	data, _ := FrameJSON(nil, []byte("1"), false)
	return Command{Op: OpAppend, Name: "v1/a/s", ContentType: "application/json", Data: data, Producer: Producer{ID: id, Seq: seq}, Now: x.now, Limits: x.limits}
}

func (x *sharedStream) append(id string, seq uint64) Result {
	r, _ := x.m.Apply(new(x.command(id, seq)), nil)
	return r
}

func (x *sharedStream) transact(id string) Result {
	one := x.command(id, 0)
	r, _ := x.m.Apply(&Command{Op: OpTransaction, Name: one.Name, Appends: []Command{one}, Data: one.Data, Now: x.now, Limits: x.limits}, nil)
	return r
}

// wait lets time pass while the stream is read, so that it cannot be a jump of the clock.
func (x *sharedStream) wait(ms int64) {
	for end := x.now + ms; x.now < end; {
		x.now = min(end, x.now+minute)
		x.m.Apply(&Command{Op: OpTouch, Name: "v1/a/s", Now: x.now}, nil)
	}
}

func (x *sharedStream) want(r Result, err error, duplicate bool) {
	x.Helper()
	if !errors.Is(r.Err, err) || r.Duplicate != duplicate {
		x.Fatalf("at %d ms: error %v, duplicate %t; want %v, %t", x.now, r.Err, r.Duplicate, err, duplicate)
	}
}

func (x *sharedStream) state() *state {
	s, _ := x.m.streams.Get("v1/a/s")
	return s
}

func TestTwentyThousandTemporaryProducersAMinute(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	const perMinute = 20_000
	x := newSharedStream(t, feature.Newest, 0)
	x.want(x.append("idle", 0), nil, false)
	for i := range 4 * perMinute {
		x.now += minute / perMinute
		x.want(x.append(temporaryID(i), 0), nil, false)
		if late := i - 2*perMinute + 1; late >= 0 && i%1000 == 0 {
			x.want(x.append(temporaryID(late), 0), nil, true)
		}
	}
	x.want(x.append("idle", 0), nil, true)
	x.want(x.append("new", 0), nil, false)
	if n := x.state().producers.len(); n != maxTemporary+2 {
		t.Fatalf("%d producers are remembered, want %d", n, maxTemporary+2)
	}

	encoded := x.state().append(nil)
	entry, err := DecodeEntry(encoded)
	if err != nil || !bytes.Equal(entry.state.append(nil), encoded) {
		t.Fatalf("the entry does not survive its encoding: %v", err)
	}
	if got, want := entry.state.producers.footprint(), x.state().producers.footprint(); got != want {
		t.Errorf("the decoded producers count as %d bytes, want %d", got, want)
	}
	i := 4 * perMinute
	if n := testing.AllocsPerRun(10, func() { i++; x.want(x.transact(temporaryID(i)), nil, false) }); n > 200 {
		t.Errorf("a transaction makes %v allocations: it copies or sorts the table", n)
	}

	x.wait(producerRetention)
	x.want(x.append("", 0), nil, false)
	if n := x.state().producers.len(); n != 2 {
		t.Errorf("%d producers are left after all temporary ones have expired, want 2", n)
	}
}

func TestTemporaryProducersHaveTheirOwnLimit(t *testing.T) {
	for _, limit := range []int{1, 2 * fewProducers} {
		x := newSharedStream(t, feature.Newest, limit)
		for i := range 6 * limit {
			x.want(x.append(temporaryID(i), 0), nil, false)
		}
		for i := range limit {
			x.want(x.append(fmt.Sprint(i), 0), nil, false)
		}
		x.now += temporaryRetention - 1
		x.want(x.append(temporaryID(-1), 0), ErrTooManyTemporaryProducers, false)
		x.want(x.transact(temporaryID(-1)), ErrTooManyTemporaryProducers, false)
		x.now++
		if err := x.append("another", 0).Err; err != ErrTooManyProducers {
			t.Fatalf("one ordinary producer too many: %v", err)
		}
		x.want(x.append(temporaryID(0), 0), nil, true) // renews it
		for i := 1; i < 6*limit; i++ {
			x.want(x.transact(temporaryID(-i)), nil, false)
		}
		x.want(x.append(temporaryID(1), 1), ErrSequenceGap, false)
		x.want(x.append(temporaryID(1), 0), ErrTooManyTemporaryProducers, false)
		x.want(x.append(temporaryID(0), 1), nil, false)
		x.want(x.append("0", 0), nil, true)
	}
}

func TestTemporaryProducersExpireAFewAtATime(t *testing.T) {
	x := newSharedStream(t, feature.Newest, 0)
	for i := range 2*maxExpired + 1 {
		x.want(x.append(temporaryID(i), 0), nil, false)
	}
	x.wait(producerRetention - 1)
	for seq, want := range []int{2*maxExpired + 2, maxExpired + 2, 2, 1} {
		x.want(x.append(temporaryID(-1), uint64(seq)), nil, false)
		if n := x.state().producers.len(); n != want {
			t.Fatalf("%d producers after append %d, want %d", n, seq, want)
		}
		x.now++
	}
	x.now -= 2 * producerRetention // a clock that goes back expires nothing
	x.want(x.append("", 0), nil, false)
	x.want(x.append(temporaryID(-1), 3), nil, true)
}

func TestTemporaryProducersAreOrdinaryBeforeTheUpgrade(t *testing.T) {
	x := newSharedStream(t, feature.Identity-1, 2)
	x.want(x.append(temporaryID(0), 0), nil, false)
	x.want(x.append("p", 0), nil, false)
	x.now += temporaryRetention
	for _, id := range []string{temporaryID(1), "q"} {
		if err := x.append(id, 0).Err; err != ErrTooManyProducers {
			t.Fatalf("%s: %v, want %v", id, err, ErrTooManyProducers)
		}
	}
	x.now += producerRetention
	x.want(x.append("p", 1), nil, false)
	x.want(x.append(temporaryID(0), 0), nil, true)
	x.m.Apply(&Command{Op: OpUpgrade, FeatureVersion: feature.Identity, Now: x.now}, nil)
	x.want(x.append("q", 0), nil, false)
	x.want(x.append(temporaryID(1), 0), nil, false)
	x.want(x.append(temporaryID(0), 0), nil, true)
}

func TestRefusalOfATemporaryProducerTravelsWithTheOldCode(t *testing.T) {
	old := appendRefusal(nil, ErrTooManyProducers)[0]
	for _, err := range []error{ErrTooManyTemporaryProducers, fmt.Errorf("operation 1: %w: more", ErrTooManyTemporaryProducers)} {
		r, failed := DecodeResult(AppendResult(nil, &Result{Err: err}))
		if failed != nil || !errors.Is(r.Err, ErrTooManyTemporaryProducers) || r.Err.Error() != err.Error() || appendRefusal(nil, err)[0] != old {
			t.Errorf("%v arrives as %v, %v", err, r.Err, failed)
		}
	}
}
