package earlier

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// This file reads a group's local snapshot, as docs/internals/formats/snapshot.md describes it.

// Kinds of items.
const (
	itemEnd      = 0
	itemCounters = 1
	itemStream   = 2
	itemObject   = 4
	itemMetadata = 6
	itemBytes    = 7
	itemAccount  = 11
	itemIndex    = 12
	itemUsage    = 13
	itemOverhead = 14
	itemLive     = 15
	itemCached   = 16
)

// Flags of an entry.
const (
	flagHidden  = 2
	flagFork    = 8
	flagExpired = 16
)

// fields reads the primitives of the stored formats. It panics if there are too few bytes.
type fields struct{ rest []byte }

func (f *fields) take(n int) []byte {
	taken := f.rest[:n:len(f.rest)]
	f.rest = f.rest[n:]
	return taken
}

func (f *fields) length() int { return int(binary.LittleEndian.Uint32(f.take(4))) }

func (f *fields) uvarint() uint64 {
	v, n := binary.Uvarint(f.rest)
	f.take(max(n, 1))
	return v
}

func (f *fields) varint() int64 {
	v, n := binary.Varint(f.rest)
	f.take(max(n, 1))
	return v
}

func (f *fields) text() string { return string(f.take(int(f.uvarint()))) }

func (f *fields) uvarints() (list []uint64) {
	for range f.uvarint() {
		list = append(list, f.uvarint())
	}
	return list
}

type item struct {
	kind byte
	body []byte
}

// groupState is the whole state of a group.
type groupState struct {
	items     []item            // all but the streams
	entries   map[string]entry  // by name, from the snapshot and the index
	unflushed map[string][]byte // by name
}

// readGroups reads the snapshots of a restored data directory.
func readGroups(t *testing.T, data string) (all []groupState) {
	t.Helper()
	for {
		files, _ := filepath.Glob(filepath.Join(data, "groups", fmt.Sprintf("%05d", len(all)), "*.snap"))
		if len(files) == 0 {
			return all
		}
		file, err := os.ReadFile(files[len(files)-1])
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, readGroup(t, data, snapshotIn(file)))
	}
}

// snapshotIn returns the group snapshot of a file.
func snapshotIn(file []byte) []byte {
	const checksum, appliedIndex = 4, 8
	f := fields{file}
	f.take(len("URSSTORE") + 4)
	f.take(f.length() + checksum)
	var payloads []byte
	for n := f.length(); n > 0; n = f.length() {
		f.take(checksum)
		payloads = append(payloads, f.take(n)...)
	}
	return payloads[appliedIndex:]
}

func readGroup(t *testing.T, data string, snapshot []byte) groupState {
	t.Helper()
	if !bytes.HasPrefix(snapshot, []byte("URSNAP")) {
		t.Fatalf("%s has a snapshot that begins with %.8q", data, snapshot)
	}
	g := groupState{entries: make(map[string]entry), unflushed: make(map[string][]byte)}
	f, last := fields{snapshot[len("URSNAP")+1:]}, ""
	for kind := f.take(1)[0]; kind != itemEnd; kind = f.take(1)[0] {
		body := fields{f.take(f.length())}
		switch kind {
		case itemStream:
			e := decodeEntry(body.rest)
			g.entries[e.Name], last = e, e.Name
		case itemCached:
			last = body.text()
			g.setRow(last, body.rest)
		case itemBytes:
			g.unflushed[last] = append(g.unflushed[last], body.rest...)
		case itemIndex:
			g.items = append(g.items, item{kind, body.rest})
			g.readIndex(t, data, &body)
		default:
			g.items = append(g.items, item{kind, body.rest})
		}
	}
	return g
}

// readIndex adds the rows of the tables that an index item lists, from the oldest table on.
func (g *groupState) readIndex(t *testing.T, data string, f *fields) {
	t.Helper()
	f.uvarints()
	ids := make([]uint64, f.uvarint())
	for i := range ids {
		ids[len(ids)-1-i] = f.uvarint()
		_, _, _, _, _ = f.varint(), f.varint(), f.varint(), f.varint(), f.take(1)
	}
	for _, id := range ids {
		if err := eachEntryRow(filepath.Join(data, "index", fmt.Sprintf("%016x.sst", id)), g.setRow); err != nil {
			t.Fatal(err)
		}
	}
}

func (g *groupState) setRow(name string, row []byte) {
	f := fields{row}
	_, _ = f.uvarint(), f.uvarint() // the stamps
	if len(f.rest) == 0 {
		delete(g.entries, name)
		return
	}
	g.entries[name] = decodeEntry(f.rest)
}

// entry is a stream's entry. Rest has the fields after the cold ranges, undecoded.
type entry struct {
	Name, ContentType, Seq         string
	ID, Flags, Tail                uint64
	Created, Touched, Expired      int64
	TTL, ExpiresAt                 int64
	History                        []offset // newest first
	Fork                           forkPoint
	Producers, References, Flushed []string
	Rest                           string
}

type offset struct{ Position, Incarnation uint64 }

type forkPoint struct {
	Source, Ref              string
	SourceID, At, Depth, Sub uint64
	Requested                offset
	Inherits                 byte
}

func decodeEntry(encoded []byte) (e entry) {
	f := fields{encoded}
	e.Name, e.ID, e.ContentType, e.Flags, e.Tail = f.text(), f.uvarint(), f.text(), f.uvarint(), f.uvarint()
	e.Created, e.Touched = f.varint(), f.varint()
	if e.has(flagExpired) {
		e.Expired = f.varint()
	}
	e.TTL, e.ExpiresAt, e.Seq = f.varint(), f.varint(), f.text()
	for range f.uvarint() {
		e.History = append(e.History, offset{f.uvarint(), f.uvarint()})
	}
	if e.has(flagFork) {
		e.Fork = forkPoint{
			Source: f.text(), SourceID: f.uvarint(), At: f.uvarint(), Depth: f.uvarint(),
			Requested: offset{f.uvarint(), f.uvarint()}, Sub: f.uvarint(), Inherits: f.take(1)[0], Ref: f.text(),
		}
	}
	for range f.uvarint() {
		e.Producers = append(e.Producers, fmt.Sprintln(f.text(), f.uvarint(), f.uvarint(), f.uvarint(), f.varint()))
	}
	for range f.uvarint() {
		e.References = append(e.References, f.text())
	}
	for range f.uvarint() {
		e.Flushed = append(e.Flushed, fmt.Sprintf("to %d in %x at %d", f.uvarint(), f.uvarint(), f.uvarint()))
	}
	e.Rest = fmt.Sprintf("%x", f.rest)
	return e
}

func (e entry) has(flag uint64) bool { return e.Flags&flag != 0 }
