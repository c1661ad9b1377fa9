package namespace_test

import (
	"context"
	"errors"
	"strings"

	"pgregory.net/rapid"

	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// world is a cluster whose nodes take their steps one at a time, in an order that rapid draws. Each
// call to a group is a step. It may fail, have its effect without an answer, or later, and a node
// may stop for ever.
type world struct {
	t      *rapid.T
	groups []*stream.Machine // the first one has the metadata
	late   []func()
	tasks  []*task
	clock  int64
	past   history
}

func newWorld(t *rapid.T) *world {
	w := &world{t: t, clock: 1 << 20}
	for group := range uint32(3) {
		w.groups = append(w.groups, stream.NewMachine(group))
		w.groups[group].Own(slot.First(3, group))
	}
	return w
}

// task is a request that a node carries out. It runs only between a word of the world and its own
// next one.
type task struct {
	*world
	turn    chan fate
	waits   chan bool // false: it has ended
	stopped bool
}

var errLost = errors.New("no answer")

// fate is what becomes of a call.
type fate int

const (
	stops   fate = 17 + iota // the node does, for ever
	ignored                  // the answer is lost
	late                     // the answer is lost, and the effect comes later
	fates                    // all others are answered; rapid draws small numbers most
)

// begin has a node begin a request.
func (w *world) begin(do func(t *task)) {
	t := &task{world: w, turn: make(chan fate), waits: make(chan bool)}
	w.tasks = append(w.tasks, t)
	go func() {
		<-t.turn
		do(t)
		t.waits <- false
	}()
}

// step has one task go on for some calls, or something else happen.
func (w *world) step() {
	w.clock += rapid.Int64Range(-2, 5).Draw(w.t, "clock")
	at := rapid.IntRange(0, len(w.tasks)+len(w.late)-1).Draw(w.t, "next")
	if at >= len(w.tasks) {
		at -= len(w.tasks)
		effect := w.late[at]
		w.late = append(w.late[:at:at], w.late[at+1:]...)
		effect()
		return
	}
	t := w.tasks[at]
	for range rapid.SampledFrom([]int{1, 3, 30}).Draw(w.t, "calls") {
		// Others may do much between two calls of a node.
		if t.turn <- fate(rapid.IntRange(0, int(fates)).Draw(w.t, "fate")); !<-t.waits {
			w.tasks = append(w.tasks[:at:at], w.tasks[at+1:]...)
			return
		}
	}
}

// finish lets everything end that has begun.
func (w *world) finish() {
	for len(w.tasks)+len(w.late) > 0 {
		w.step()
	}
}

// call is a step of a task: an effect on a group.
func (t *task) call(effect func()) error {
	t.waits <- true
	what := <-t.turn
	t.stopped = t.stopped || what == stops
	switch {
	case t.stopped:
	case what == late:
		t.late = append(t.late, effect)
	case what == ignored:
		effect()
	default:
		effect()
		return nil
	}
	return errLost
}

func (w *world) apply(group int, c stream.Command) stream.Result {
	c.Now = w.clock
	r, _ := w.groups[group].Apply(&c, nil)
	return r
}

// propose has the group carry out a command that has the slot of its name.
func (t *task) propose(c stream.Command) (r stream.Result, err error) {
	err = t.call(func() {
		for i, m := range t.groups {
			if m.CheckName(c.Name) == nil {
				r = t.apply(i, c)
				return
			}
		}
	})
	return r, err
}

// split gives half of a group, or all of it, to a new one.
func (w *world) split(group int, all bool) {
	c := stream.Command{Op: stream.OpSplit, Group: uint32(len(w.groups)), AllSlots: all, Voters: []string{"1"}}
	if w.apply(group, c).Err != nil {
		return
	}
	m, err := w.groups[group].Child().Machine()
	if err != nil {
		w.t.Fatal(err)
	}
	w.groups = append(w.groups, m)
	w.apply(group, stream.Command{Op: stream.OpSplitDone, Group: c.Group})
}

var _ namespace.Cluster = (*task)(nil)

func (t *task) Now() int64 { return t.clock }

func (t *task) Entry(_ context.Context, key string) (e namespace.Entry, err error) {
	err = t.call(func() { e.Value, e.Version = t.groups[0].Metadata(key) })
	e.Key = key
	return e, err
}

func (t *task) Entries(_ context.Context, q namespace.Query) (all namespace.Listing, err error) {
	err = t.call(func() {
		t.groups[0].EachMetadata(q.Prefix, func(key string, value []byte, version uint64) bool {
			all.Entries = append(all.Entries, namespace.Entry{Key: key, Value: value, Version: version})
			return true
		})
	})
	return all, err
}

func (t *task) Count(_ context.Context, prefix string) (count int, err error) {
	err = t.call(func() { count = t.groups[0].CountMetadata(prefix) })
	return count, err
}

func (t *task) Replace(_ context.Context, key string, version uint64, value []byte, further ...stream.MetadataCheck) error {
	var r stream.Result
	err := t.call(func() {
		r = t.apply(0, stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
			Checks: append([]stream.MetadataCheck{{Key: key, Version: version}}, further...),
			Sets:   []stream.MetadataSet{{Key: key, Value: value}, {Key: namespace.ChangedKey, Value: []byte("changed")}},
		}})
	})
	return errors.Join(err, r.Err)
}

func (t *task) Apply(_ context.Context, c stream.Command) (uint64, error) {
	if c.Name != "" {
		r, err := t.propose(c)
		return r.Next.Position, errors.Join(err, r.Err)
	}
	for group := range 3 {
		if epoch, err := t.applyWithSplits(group, c); err != nil {
			return epoch, err
		}
	}
	return 0, nil
}

// applyWithSplits is what a node does (withSplits): the group, then those that it has given slots
// to by then.
func (t *task) applyWithSplits(group int, c stream.Command) (epoch uint64, err error) {
	var r stream.Result
	if err = t.call(func() { r = t.apply(group, c) }); err != nil || r.Err != nil {
		return r.Next.Position, errors.Join(err, r.Err)
	}
	var given []stream.MovedSlots
	if err = t.call(func() { given = t.groups[group].MovedSlots() }); err != nil {
		return 0, err
	}
	for _, g := range given {
		if epoch, err = t.applyWithSplits(int(g.Group), c); err != nil {
			return epoch, err
		}
	}
	return 0, nil
}

// streamsOf are the streams of a bucket that clients can see.
func (w *world) streamsOf(bucket string) (all []string) {
	for _, m := range w.groups {
		found, _ := m.List(bucket+"/", stream.Name(bucket+"/"), w.clock, 1<<20)
		for _, i := range found {
			all = append(all, strings.Clone(i.Name.Path()))
		}
	}
	return all
}
