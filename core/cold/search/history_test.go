package search_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// Numbers of objects in term 2: one as release 0.6 began with, and one as later releases may.
const (
	counted = 2<<stream.ObjectTermShift + 1
	random  = 2<<stream.ObjectTermShift + 1<<30
)

const name = stream.Name("v1/s")

// history is a group with its own store. Two that get the same calls use the same incarnations,
// times and keys.
type history struct {
	t       *testing.T
	m       *stream.Machine
	store   objstore.Conditional
	origin  search.Origin
	id      manifest.StoreIdentity
	lineage manifest.Lineage
	next    uint64 // the number of the next object
	backups int

	release07 bool // backups have their lineage only in their metadata entries

	ends map[stream.Name][]uint64
	data map[stream.Name]string
}

func newStore(t *testing.T) objstore.Conditional {
	s, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
	must(t, err)
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// begin returns a history in a store of the given identity, led by the given leader in term 2.
func begin(t *testing.T, store, leader string, first uint64) *history {
	h := &history{
		t: t, m: stream.NewMachine(0), store: newStore(t), next: first, ends: map[stream.Name][]uint64{}, data: map[stream.Name]string{},
		id: manifest.StoreIdentity{Store: store, Epoch: 1, Groups: 1, Slots: 65536}, lineage: manifest.Lineage{{}},
	}
	must(t, manifest.Claim(t.Context(), h.store, h.id))
	return h.lead(2, leader)
}

func (h *history) lead(term uint64, leader string) *history {
	index := h.lineage.Head().Last + 1
	h.lineage = h.lineage.Extend(manifest.Span{Term: term, ID: leader, First: index, Last: index})
	h.next = term<<stream.ObjectTermShift + h.next%(1<<stream.ObjectTermShift)
	return h
}

// restore continues the state in a new epoch. A restore by release 0.7 records no ancestors.
func (h *history) restore(floor uint64, recorded bool) *history {
	if recorded {
		h.origin = *search.NewOrigin(h.id, 0, h.lineage, h.origin.Ancestors())
	}
	h.m.Renew(floor*stream.MaxGroups, nil, 0)
	h.id.Epoch, h.lineage = h.id.Epoch+1, manifest.Lineage{{}}
	return h.lead(5000, fmt.Sprint("after restore ", floor))
}

func (h *history) apply(c stream.Command) {
	h.t.Helper()
	c.Now = 1000
	r, _ := h.m.Apply(&c, nil)
	must(h.t, r.Err)
	h.lineage = h.lineage.At(h.lineage.Head().Last + 1)
}

func (h *history) info(n stream.Name) *stream.Info {
	state := h.m.Freeze()
	defer state.Release()
	info, _ := state.Info(n)
	return &info
}

// add appends records to a stream, which it creates if necessary. It is a JSON stream if they end
// with a newline.
func (h *history) add(n stream.Name, records ...string) *history {
	for _, r := range records {
		media := stream.DefaultContentType
		if strings.HasSuffix(r, "\n") {
			media = "application/json"
		}
		if h.info(n).ID == 0 {
			h.apply(stream.Command{Op: stream.OpCreate, Name: n, ContentType: media, Expiry: stream.Forever()})
			h.data[n], h.ends[n] = "", nil
		}
		h.apply(stream.Command{Op: stream.OpAppend, Name: n, ContentType: media, Data: []byte(r)})
		h.data[n] += r
		h.ends[n] = append(h.ends[n], uint64(len(h.data[n])))
	}
	return h
}

func (h *history) trim(to uint64) *history {
	h.apply(stream.Command{Op: stream.OpTrim, Name: name, ID: h.info(name).ID, Position: to, Automatic: true})
	return h
}

func (h *history) endsIn(n stream.Name, from, to uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(h.ends[n]), func(end uint64) bool { return end <= from || end > to })
}

func (h *history) put(ranges ...coldobject.Range) *coldobject.Object {
	object, err := coldobject.Build(nil, coldobject.ID{Object: h.next}, ranges)
	must(h.t, err)
	must(h.t, h.store.Put(h.t.Context(), object.ID.Key(), object.Parts...))
	h.next++
	return object
}

// write flushes or compacts the bytes [from, to) of a stream, and returns the object's key.
func (h *history) write(n stream.Name, from, to uint64) string {
	id := h.info(n).ID
	object := h.put(coldobject.Range{Name: n, ID: id, From: from, To: to, Parts: [][]byte{[]byte(h.data[n][from:to])}, Ends: h.endsIn(n, from, to)})
	h.apply(stream.Command{Op: stream.OpFlush, Flush: &stream.Flush{
		Object: object.ID.Object, Size: object.Size, Ranges: []stream.FlushedRange{{Name: n, ID: id, From: from, To: to}},
	}})
	return object.ID.Key()
}

// flush writes all unflushed bytes, one object for each stream.
func (h *history) flush() *history {
	for _, n := range slices.Sorted(maps.Keys(h.data)) {
		if plan, _ := h.m.ColdPlan(n, h.info(n).ID, h.info(n).First, stream.MaxOffset); plan.To < plan.Info.Tail {
			h.write(n, plan.To, plan.Info.Tail)
		}
	}
	return h
}

// compact moves the stream to one new object.
func (h *history) compact() *history {
	h.flush().write(name, h.info(name).First, h.info(name).Tail)
	return h
}

// backUp flushes, and writes a backup.
func (h *history) backUp() *history {
	cut := h.flush().m.Cut(stream.Base{})
	defer cut.Release()
	var w manifest.TableWriter
	must(h.t, cut.Each(func(c stream.Changed) bool { w.Add(string(c.Name), c.Entry(nil, nil)); return true }))
	blocks, size, table := w.Finish()
	table.Place(h.put(coldobject.Range{Name: "table", To: size, Parts: blocks}).ID.Object, 0)
	h.backups++
	if h.release07 {
		h.backUpAsRelease07(table)
		return h
	}
	must(h.t, manifest.WriteBackup(h.t.Context(), h.store, manifest.BackupID{Name: "b", Request: fmt.Sprint(h.backups)}, &manifest.BackupPart{
		Root: manifest.Root{Store: h.id.Store, Epoch: h.id.Epoch, Applied: h.lineage.Head().Last, Lineage: h.lineage, Tables: []manifest.Table{table}},
	}))
	return h
}

func (h *history) backUpAsRelease07(table manifest.Table) {
	value, err := json.Marshal(h.lineage)
	must(h.t, err)
	h.apply(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{Sets: []stream.MetadataSet{{Key: group.LineageKey, Value: value}}}})
	cut := h.m.Cut(stream.Base{})
	defer cut.Release()
	metadata := cut.Metadata()
	object := h.put(coldobject.Range{Name: "metadata", To: uint64(len(metadata)), Parts: [][]byte{metadata}})
	must(h.t, h.store.Put(h.t.Context(), object.ID.PrivateKey(), object.Parts...))
	head := h.lineage.Head()
	must(h.t, manifest.WriteBackup(h.t.Context(), h.store, manifest.BackupID{Name: "b", Request: fmt.Sprint(h.backups)}, &manifest.BackupPart{
		Root: manifest.Root{Term: head.Term, Applied: head.Last, State: cut.State(), Metadata: object.ID.Object, Tables: []manifest.Table{table}},
	}))
}

// copy returns the store's present keys that pass a filter, which may be nil.
func (h *history) copy(keep func(key string) bool) search.Place {
	to := newStore(h.t)
	for object, err := range h.store.List(h.t.Context(), "") {
		must(h.t, err)
		if keep == nil || keep(object.Key) {
			data, _, err := h.store.Read(h.t.Context(), object.Key, object.Size)
			must(h.t, err)
			must(h.t, to.Put(h.t.Context(), object.Key, data))
		}
	}
	return search.Place{Name: "copy", Store: to}
}

func onlyObjects(key string) bool { return strings.HasSuffix(key, ".cold") }

// wants asks for all flushed bytes of a stream.
func (h *history) wants(n stream.Name) (wants []search.Want) {
	info := h.info(n)
	s := search.NewStream(search.NewOrigin(h.id, 0, h.lineage, h.origin.Ancestors()), 0, info)
	plan, err := h.m.ColdPlan(n, info.ID, info.First, info.Tail)
	must(h.t, err)
	for _, span := range plan.Spans {
		wants = append(wants, s.Want(span.From, span.To, coldobject.At(*span.Cold), span.Cold.Offset))
	}
	return wants
}

// read implements search.ReadFunc for a state that has lost all its objects.
func (h *history) read(_ context.Context, s *search.Stream, from, to uint64) ([]byte, error) {
	plan, err := h.m.ColdPlan(s.Name, s.ID, from, to)
	if err != nil || plan.To > from {
		return nil, objstore.ErrNotFound
	}
	return []byte(h.data[s.Name][from:to]), nil
}

// expect searches for a stream, checks all bytes and record ends, and compares the positions and
// proofs.
func (h *history) expect(n stream.Name, want string, places ...search.Place) {
	h.t.Helper()
	var got []string
	must(h.t, search.New(places...).Find(h.t.Context(), h.wants(n), h.read, func(_ int, found []search.Found) error {
		for _, f := range found {
			if string(f.Data) != h.data[n][f.From:f.To] || !slices.Equal(f.Ends, h.endsIn(n, f.From, f.To)) {
				h.t.Errorf("[%d, %d) by %s is wrong: %.40q, ending at %v", f.From, f.To, f.Proof, f.Data, f.Ends)
			}
			got = append(got, fmt.Sprintf("%d-%d %s", f.From, f.To, f.Proof))
		}
		return nil
	}))
	if strings.Join(got, ", ") != want {
		h.t.Errorf("found %q, want %q", got, want)
	}
}
