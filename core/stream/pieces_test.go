package stream

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ursula/core/base/feature"
)

// piecesOf divides a flush as a leader does if the state does not change meanwhile.
func piecesOf(m *Machine, f Flush, maxRanges int) (pieces []*Command) {
	for {
		piece, rest := m.NextPiece(f, maxRanges)
		pieces = append(pieces, &Command{Op: OpFlush, Flush: &piece})
		if !piece.More {
			return pieces
		}
		f = rest
	}
}

// beginPieces writes an object with all flushed ranges and unflushed bytes of the group. The steps
// nextPiece and anyPiece record it, among the others.
func (x *experiment) beginPieces(t *rapid.T) {
	f := Flush{Object: x.number()}
	var data []byte
	add := func(name Name, id, from uint64, content []byte) {
		f.Ranges = append(f.Ranges, FlushedRange{name, id, from, from + uint64(len(content)), uint64(len(data))})
		data = append(data, content...)
	}
	x.twin.streams.Scan(func(name Name, s *state) bool {
		for i := range s.cold {
			r := s.storedRange(i)
			add(name, s.id, r.From.Position, x.cold[x.twin.key(r.Object)][r.Offset:][:s.rangeBytes(i)])
		}
		return true
	})
	for _, c := range x.machine.FlushCandidates(1 << 20) {
		add(c.Name, c.ID, c.From, bytes.Join(c.Parts, nil))
	}
	f.Size = int64(len(data))
	x.cold[x.machine.key(f.Object)] = data
	x.pieces, x.proposed = piecesOf(x.machine, f, rapid.IntRange(1, 3).Draw(t, "ranges")), 0
	x.flushes = append(x.flushes, x.pieces...)
	x.nextPiece(t)
}

func (x *experiment) nextPiece(t *rapid.T) {
	if x.proposed < len(x.pieces) {
		x.apply(t, x.pieces[x.proposed])
		x.proposed++
	}
}

// anyPiece repeats a piece, or applies it out of order.
func (x *experiment) anyPiece(t *rapid.T) {
	if len(x.pieces) > 0 {
		x.apply(t, rapid.SampledFrom(x.pieces).Draw(t, "piece"))
	}
}

// moveOfAll returns a compaction of all streams into the next object.
func moveOfAll(m *Machine) Flush {
	f := Flush{Object: m.LastObject() + 1, Size: 1000}
	m.streams.Scan(func(name Name, s *state) bool {
		f.Ranges = append(f.Ranges, FlushedRange{Name: name, ID: s.id, To: s.tail})
		return true
	})
	return f
}

// The move is a repair's, which replaces the middle of each range.
func TestPiecesHaveTheEffectOfOneCommand(t *testing.T) {
	whole, divided := flushedIdleGroup(t, 600), flushedIdleGroup(t, 600)
	f := moveOfAll(whole)
	for i := range f.Ranges {
		r := &f.Ranges[i]
		r.From, r.To = 1, 3
		f.Divisions = append(f.Divisions, Division{r.Name, r.ID, Mark{Position: 1}}, Division{r.Name, r.ID, Mark{Position: 3}})
	}
	whole.Apply(&Command{Op: OpFlush, Flush: &f}, nil)
	var sizes []int
	for _, c := range piecesOf(divided, f, PieceRanges) {
		sizes = append(sizes, len(c.Flush.Ranges), len(c.Flush.Divisions))
		divided.Apply(c, nil)
	}
	if want := []int{256, 512, 256, 512, 88, 176}; !slices.Equal(sizes, want) {
		t.Errorf("the pieces have %v ranges and divisions, want %v", sizes, want)
	}
	if divided.Freeze().LiveIn(f.Object).Ranges != 600 || !bytes.Equal(snapshotOf(t, whole), snapshotOf(t, divided)) {
		t.Error("the states differ")
	}
}

// Each piece takes a round of the log, in which clients can write to a thousand streams.
func TestAFlushOfActiveStreamsHasLargePieces(t *testing.T) {
	m := NewMachine(0)
	for i := range PieceRanges + 1 {
		m.Apply(&Command{Op: OpCreate, Name: numberedName(i), Data: []byte("x"), Expiry: Forever()}, nil)
	}
	if pieces := piecesOf(m, *flushAll(m).Flush, PieceRanges); len(pieces) != 2 || len(pieces[1].Flush.Ranges) != 1 {
		t.Errorf("%d pieces", len(pieces))
	}
}

func TestPiecesAreRejectedAfterTheirTerm(t *testing.T) {
	m := flushedIdleGroup(t, 2)
	f := moveOfAll(m)
	f.Object = 3 << ObjectTermShift
	for i, c := range piecesOf(m, f, 1) {
		c.Term = uint64(3 + i)
		m.Apply(c, nil)
	}
	s := m.Freeze()
	if s.LiveIn(f.Object).Ranges != 1 || s.Unfinished() != f.Object || s.SharedObjects() != 0 || len(m.Garbage()) > 0 {
		t.Errorf("%+v are live, %d is unfinished, and the garbage is %v", s.LiveIn(f.Object), s.Unfinished(), m.Garbage())
	}
}

func TestPiecesNeedTheirFeatureVersion(t *testing.T) {
	m := flushedIdleGroup(t, 2)
	m.featureVersion = feature.FlushPieces - 1
	pieces := piecesOf(m, moveOfAll(m), 1)
	if version := pieces[0].MinFeatureVersion(); version != feature.FlushPieces {
		t.Errorf("a piece needs feature version %d", version)
	}
	for _, c := range pieces {
		m.Apply(c, nil)
	}
	if live := m.Freeze().LiveIn(m.LastObject()); live.Ranges != 1 {
		t.Errorf("%+v are live", live)
	}
}

func TestPieceFormatIsPinned(t *testing.T) {
	piece := Command{Op: OpFlush, Flush: &Flush{Object: 7, Size: 9, Ranges: []FlushedRange{{"v1/a", MaxGroups, 0, 2, 4}}, More: true}}
	encoded := AppendCommand(nil, &piece)
	golden(t, "testdata/piece.v2.hex", encoded)
	if c, err := DecodeCommand(encoded); err != nil || !reflect.DeepEqual(c.Flush, piece.Flush) {
		t.Errorf("decoded %+v, %v", c.Flush, err)
	}
	if _, err := DecodeCommand([]byte{byte(OpFlush), tagMore, tagEnd}); err == nil {
		t.Error("the tag is accepted without a flush")
	}
	m := NewMachine(0)
	m.featureVersion = feature.FlushPieces
	m.Apply(&piece, nil)
	golden(t, "testdata/unfinished.v10.hex", snapshotOf(t, m))
}

// As in TestASalvageUndoesACompactionWhoseObjectIsSwept, but the range is in a later piece.
func TestASalvageFollowsALaterPiece(t *testing.T) {
	add := Command{Op: OpAppend, ContentType: DefaultContentType, Data: []byte("def")}
	first := flushTemplate(0, 0, 0) // has no stream
	first.Flush.More = true
	for name, commands := range map[string][]Command{
		"rejected":     {flushTemplate(MaxGroups, 0, 6), {Op: OpSweep, Objects: []uint64{4}}},
		"after a trim": {flushTemplate(MaxGroups, 1, 6), {Op: OpSweep, Objects: []uint64{1, 3}}},
	} {
		t.Run(name, func(t *testing.T) {
			before := []Command{add, flushTemplate(MaxGroups, 3, 6), trimTemplate(MaxGroups, 1), first}
			got, want, _ := salvageLosing(t, template.refRow(nthRef(2)), nil, slices.Concat(releaseAll(), before, commands), true)
			checkSameStream(t, got, want)
		})
	}
}
