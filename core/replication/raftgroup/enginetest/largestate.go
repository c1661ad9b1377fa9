package enginetest

import (
	"math"
	"testing"

	"ursula/core/base/feature"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// inflated are tables that claim to have more bytes than they do.
type inflated struct {
	stream.Tables
	by int64
}

type inflatedTable struct {
	stream.Table
	by int64
}

func (s inflated) Write(rows int, fill func(func(key, value []byte) error) error) (stream.Table, error) {
	t, err := s.Tables.Write(rows, fill)
	return inflatedTable{t, s.by}, err
}

func (s inflated) Open(id uint64, size int64) stream.Table {
	return inflatedTable{s.Tables.Open(id, size-s.by), s.by}
}

func (t inflatedTable) Size() int64 { return t.Table.Size() + t.by }

// GroupWithIndex starts three voters. Node a leads, and its index tables claim size extra bytes.
func GroupWithIndex(t *testing.T, size int64, memory *raftgroup.Memory, repair raftgroup.Repair) *Cluster {
	c := NewTrailing(t, 4, "a", "b", "c")
	c.Create()
	c.Stop("a")
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	t.Cleanup(tables.Close)
	o := &c.Nodes["a"].Options
	o.Cache, o.Memory, o.Repair = group.NewCache(&stream.Index{Tables: inflated{tables, size}, Batch: 10}, 10), memory, repair
	a := c.Restart("a")
	c.Leader()
	c.Settle()
	c.Take("a")
	Propose(t, a, stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
	if err := a.Replica().Spill(stream.SpillOptions{Published: math.MaxUint64}); err != nil {
		t.Fatal(err)
	}
	return c
}
