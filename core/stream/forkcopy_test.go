package stream

import (
	"bytes"
	"testing"
)

// copyingFork returns two groups: a deleted source of 10 bytes, and a visible fork of it in another
// bucket that has copied so many of them.
func copyingFork(t *testing.T, copied int) (source, fork *Machine, apply func(*Machine, Command) Result) {
	source, fork = NewMachine(0), NewMachine(1)
	apply = func(m *Machine, c Command) Result {
		t.Helper()
		r, _ := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatalf("%+v: %v", c, r.Err)
		}
		return r
	}
	content := []byte("0123456789")
	apply(source, Command{Op: OpBucket, Bucket: "aaaa", BucketEpoch: 1, Fence: FenceOpen})
	id := apply(source, Command{Op: OpCreate, Name: "aaaa/doc", Data: content, Expiry: Forever()}).Info.ID
	apply(fork, Command{Op: OpCreate, Name: "v1/fork", Expiry: Forever(), Data: []byte("own"),
		Fork: &Fork{Source: "aaaa/doc", SourceID: id, At: 10, Ref: "r"}})
	apply(source, Command{Op: OpRetain, Name: "aaaa/doc", ID: id, Position: 10, Ref: "r"})
	apply(fork, Command{Op: OpActivate, Name: "v1/fork", Ref: "r"})
	apply(source, Command{Op: OpDelete, Name: "aaaa/doc"})
	apply(fork, Command{Op: OpCopy, Name: "v1/fork", Ref: "r", Data: content[:copied]})
	return source, fork, apply
}

func TestOnlyTheNextChunkContinuesACopy(t *testing.T) {
	_, m, apply := copyingFork(t, 4)
	for _, c := range []Command{{Position: 0, Data: []byte("0123")}, {Position: 5, Data: []byte("5")}, {Position: 4, Data: []byte("456789x")}} {
		c.Op, c.Name, c.Ref = OpCopy, "v1/fork", "r"
		apply(m, c)
		if progress, _ := m.Copying("v1/fork", "r"); progress.From != 4 {
			t.Fatalf("after %d bytes at %d: %+v", len(c.Data), c.Position, progress)
		}
	}
	if r, _ := m.Apply(&Command{Op: OpDetach, Name: "v1/fork", Ref: "r"}, nil); r.Err != ErrPending {
		t.Fatalf("detach with an incomplete copy: %v", r.Err)
	}
	apply(m, Command{Op: OpCopy, Name: "v1/fork", Ref: "r", Position: 4, Data: []byte("456789")})
	for range 2 {
		apply(m, Command{Op: OpDetach, Name: "v1/fork", Ref: "r"})
		if releases := m.Releases(); len(releases) != 1 || releases[1].Source != "aaaa/doc" || releases[1].Ref != "r" {
			t.Fatalf("releases after detach: %v", releases)
		}
	}
	if u := m.BucketUsage(DefaultBucket, 0); u.Streams != 1 || u.Bytes != 13 || u.Appends != 1 || m.Streams() != 1 {
		t.Errorf("usage is %+v with %d streams", u, m.Streams())
	}
}

// A restore may combine the checkpoint of a fork that is not detached yet with a later one that
// lacks its source.
func TestARestoreUsesACompleteCopy(t *testing.T) {
	place := func(name Name) int { return map[string]int{"aaaa": 0, "v1": 1}[name.Bucket()] }
	_, fork, _ := copyingFork(t, 10)
	groups := []*Machine{NewMachine(0), fork}
	if lost := Reconcile(groups, place, 0); len(lost.Forks) > 0 {
		t.Fatalf("lost %v", lost.Forks)
	}
	info, _ := fork.Stat("v1/fork", 0)
	plan, err := fork.InheritedPlan(info.Fork.Source, info.Fork.SourceID, 0, 10)
	if err != nil || string(bytes.Join(plan.Spans[0].Hot, nil)) != "0123456789" {
		t.Fatalf("the fork inherits %+v, %v", plan, err)
	}

	source, fork, _ := copyingFork(t, 4)
	Reconcile([]*Machine{source, fork}, place, 0)
	if progress, needed := fork.Copying("v1/fork", "r"); !needed || progress.From != 0 || source.Streams() != 1 {
		t.Errorf("an incomplete copy is at %+v after a restore, beside %d sources", progress, source.Streams())
	}
}

// With damaged tables, a restore may combine a fork with the copy of another fork of its name.
func TestARestoreIgnoresTheCopyOfAnotherFork(t *testing.T) {
	place := func(name Name) int { return map[string]int{"aaaa": 0, "v1": 1}[name.Bucket()] }
	source, fork, _ := copyingFork(t, 10)
	dst, _ := fork.streams.Get(Name("v1/fork").forkCopy())
	dst.editExtra().refs = []string{"other"}
	Reconcile([]*Machine{source, fork}, place, 0)
	if info, err := fork.Stat("v1/fork", 0); err != nil || info.Fork.Source != "aaaa/doc" {
		t.Errorf("the fork reads %+v, %v", info.Fork, err)
	}
}

func TestAResponseInProgressKeepsTheCopy(t *testing.T) {
	for _, ops := range [][]Op{{OpTrim}, {OpDelete}, {OpTrim, OpDelete}} {
		_, m, apply := copyingFork(t, 10)
		id := apply(m, Command{Op: OpDetach, Name: "v1/fork", Ref: "r"}).Info.ID
		m.Pin(id)
		for _, op := range ops {
			apply(m, Command{Op: op, Name: "v1/fork", ID: id, Position: 13, Automatic: true})
		}
		plan, err := m.InheritedPlan("v1/fork", id, 2, 10)
		if err != nil {
			t.Fatalf("after operations %v: %v", ops, err)
		}
		f := plan.Spans[0].Inherited
		if plan, err = m.InheritedPlan(f.Source, f.SourceID, 2, 10); err != nil || string(bytes.Join(plan.Spans[0].Hot, nil)) != "23456789" {
			t.Errorf("after operations %v the fork inherits %+v, %v", ops, plan.Spans, err)
		}
		if m.Unpin(id); m.Memory() != 0 || len(m.Pinned()) != 0 {
			t.Errorf("after operations %v: %d bytes of memory, and %d are held", ops, m.Memory(), m.Pinned())
		}
	}
}

// The client repeats its request while a long copy goes on. That must not restart the copy.
func TestACopyMayTakeLongerThanTheTTLOfItsFork(t *testing.T) {
	m := NewMachine(0)
	create := func(now int64, ref string) Result {
		r, _ := m.Apply(&Command{Op: OpCreate, Now: now, Name: "v1/fork", Expiry: Expiry{TTL: 10},
			Fork: &Fork{Source: "aaaa/doc", SourceID: 1, At: 10, Ref: ref}}, nil)
		return r
	}
	create(0, "r")
	for at := range uint64(5) {
		m.Apply(&Command{Op: OpCopy, Now: int64(at+1) * 5000, Name: "v1/fork", Ref: "r", Position: at, Data: []byte("x")}, nil)
	}
	r := create(26_000, "again")
	if progress, _ := m.Copying("v1/fork", "r"); r.Err != ErrPending || progress.From != 5 {
		t.Errorf("the repeated request gets %v, and the copy is at %+v", r.Err, progress)
	}
}

func TestASnapshotOfCopiedBytesLetsAForkShrink(t *testing.T) {
	_, m, apply := copyingFork(t, 10)
	publish := &Command{Op: OpPublish, Name: "v1/fork", Data: []byte("state"), Snapshot: &Published{At: 10, Size: 5}}
	if added := m.Added(publish); added != 5 {
		t.Errorf("a snapshot of the source's bytes needs room for %d bytes, want 5", added)
	}
	apply(m, Command{Op: OpDetach, Name: "v1/fork", Ref: "r"})
	if added := m.Added(publish); added != 0 {
		t.Errorf("a snapshot of copied bytes needs room for %d bytes, want 0", added)
	}
}

func TestACopyStaysInTheSlotOfItsFork(t *testing.T) {
	for _, name := range []Name{"v1/a", "v1/a/b", "docs/a", "docs/key/a"} {
		if got := name.forkCopy().Affinity(); got != name.Affinity() || len(name.forkCopy()) > len(name.Snapshot()) {
			t.Errorf("the copy of %s has the affinity %q", name, got)
		}
	}
}
