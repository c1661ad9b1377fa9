package stream

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"testing"

	"ursula/integration/lib/testtier"
)

// liveHeap collects garbage until the heap has stopped shrinking. What earlier tests have left in
// pools, or to finalizers, takes several cycles to go.
func liveHeap() int64 {
	var stats runtime.MemStats
	least := int64(math.MaxInt64)
	for steady := 0; steady < 3; steady++ {
		runtime.GC()
		runtime.ReadMemStats(&stats)
		if heap := int64(stats.HeapAlloc); heap < least {
			least, steady = heap, -1
		}
	}
	return least
}

// TestEstimatesMatchTheHeap compares the growth of the estimates between two counts with that of
// the heap.
func TestEstimatesMatchTheHeap(t *testing.T) {
	testtier.Large(t)
	const name, count = "v1/s", 4000
	create := func(i int) *Command { return &Command{Op: OpCreate, Name: numberedName(i), Expiry: Forever()} }
	for what, c := range map[string]struct {
		least float64 // lower bound on the heap, as a fraction of the estimate
		add   func(m *Machine, id uint64, i int) *Command
	}{
		"streams": {0.5, func(_ *Machine, _ uint64, i int) *Command { return create(i) }},
		"attributes": {0.8, func(_ *Machine, _ uint64, i int) *Command {
			c := create(i)
			c.Attributes = bytes.Repeat([]byte{'a'}, 3000)
			return c
		}},
		"producers": {0.8, func(_ *Machine, _ uint64, i int) *Command {
			return &Command{Op: OpAppend, Name: name, Producer: Producer{ID: fmt.Sprintf("%036d", i*7919%(2*count))}, Limits: Limits{Producers: 2 * count}}
		}},
		"objects with a range": {0.8, func(m *Machine, id uint64, i int) *Command {
			return &Command{Op: OpFlush, Flush: &Flush{Object: m.lastObject + 1, Ranges: []FlushedRange{{Name: name, ID: id, From: uint64(i), To: uint64(i + 1)}}}}
		}},
		"links": {0.8, func(_ *Machine, _ uint64, i int) *Command {
			return &Command{Op: OpMetadata, Metadata: &MetadataBatch{Sets: []MetadataSet{{Key: fmt.Sprintf("link/sub/%036d", i), Value: make([]byte, 24)}}}}
		}},
	} {
		m := NewMachine(0)
		r, _ := m.Apply(&Command{Op: OpCreate, Name: name, Data: make([]byte, 2*count+1), Expiry: Forever()}, nil)
		var heap, estimate int64
		for i := range 2 * count {
			if i == count {
				heap, estimate = liveHeap(), m.stateMemory()+m.ListMemory()
			}
			if r, _ := m.applyUnchecked(c.add(m, r.Info.ID, i), nil); r.Err != nil {
				t.Fatalf("%s: %v", what, r.Err)
			}
			m.Evict(1 << 30)
		}
		heap, estimate = liveHeap()-heap, m.stateMemory()+m.ListMemory()-estimate
		t.Logf("%s: %d bytes each, estimated %d", what, heap/count, estimate/count)
		if ratio := float64(heap) / float64(estimate); ratio < c.least || ratio > 1.3 {
			t.Errorf("%s: the heap is %.2f times the estimate", what, ratio)
		}
	}
}

// TestReplacedEntriesAreFreed creates streams in the order of their names, so that the nodes of the
// cache split, and most are never changed again. After a snapshot, each stream loses its bulk.
func TestReplacedMetadataIsFreed(t *testing.T) {
	testtier.Large(t)
	const count, size = 600, 24 << 10
	m, value := NewMachine(0), bytes.Repeat([]byte{'a'}, size)
	setAll := func() {
		for i := range count {
			batch := &MetadataBatch{Sets: []MetadataSet{{Key: fmt.Sprintf("entry/%04d", i), Value: value}}}
			if r := m.setMetadata(batch, 0); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	setAll()
	before := liveHeap()
	setAll()
	if grown := liveHeap() - before; grown > count*size/3 {
		t.Errorf("replacing %d bytes has added %d to the heap", count*size, grown)
	}
	runtime.KeepAlive(m)
}

func TestReplacedEntriesAreFreed(t *testing.T) {
	testtier.Large(t)
	const count, size, perSnapshot = 5000, 16 << 10, 20
	bulk := bytes.Repeat([]byte{'a'}, size)
	for what, c := range map[string]struct {
		create Command
		shed   func(m *Machine, info *Info) *Command
	}{
		"flushed bytes": {Command{Data: bulk}, func(m *Machine, info *Info) *Command {
			ranges := []FlushedRange{{Name: info.Name, ID: info.ID, To: size}}
			return &Command{Op: OpFlush, Flush: &Flush{Object: m.lastObject + 1, Ranges: ranges}}
		}},
		"attributes of deleted streams": {Command{Attributes: bulk}, func(_ *Machine, info *Info) *Command {
			return &Command{Op: OpDelete, Name: info.Name}
		}},
	} {
		m := NewMachine(0)
		m.UseIndex(&Index{}) // tombstones then stay in the cache
		apply := func(command *Command) *Info {
			r, _ := m.applyUnchecked(command, nil)
			if r.Err != nil {
				t.Fatalf("%s: %v", what, r.Err)
			}
			return r.Info
		}
		before := liveHeap()
		for first := 0; first < count; first += perSnapshot {
			var created []*Info
			for i := range perSnapshot {
				create := c.create
				create.Op, create.Name, create.Expiry = OpCreate, Name(fmt.Sprintf("v1/s%06d", first+i)), Forever()
				created = append(created, apply(&create))
			}
			m.Freeze().Release()
			for _, info := range created {
				apply(c.shed(m, info))
			}
			m.Evict(1 << 30)
		}
		if each := (liveHeap() - before) / count; each > 2*ordinaryBytes {
			t.Errorf("%s: a stream still takes %d bytes, want at most %d", what, each, 2*ordinaryBytes)
		}
		runtime.KeepAlive(m)
	}
}
