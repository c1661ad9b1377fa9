package search

import (
	"context"
	"errors"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// maxWitnesses bounds the witnesses of a stream in one place, separately for those with and without
// a proof.
const maxWitnesses = 64

// witness is a checkpoint's or a replica's entry of a wanted stream. It may be from another
// history.
type witness struct {
	place   *survey
	tail    uint64
	digest  *stream.Digest // nil if it has none
	offsets uint64         // position up to which the witness has the wanted offsets
	ours    bool           // its checkpoint shares a log with the origin
	extents []extent       // extents with wanted bytes, or beyond the wanted stream's tail
}

// extent says that an object has the bytes [from, to) of a stream at an offset.
type extent struct {
	interval
	object coldobject.ID
	offset uint64
}

// tableBlock is a block of a table that may have wanted streams. Checkpoints share tables.
type tableBlock struct {
	group uint32
	block manifest.Block
	of    []*checkpoint
}

// findWitnesses reads the entries of the wanted streams from the replicas and checkpoints of a
// place. An entry that a later table replaces is a state of the same log, so each block counts by
// itself, and damage costs only its own entries.
func (q *query) findWitnesses(ctx context.Context, s *survey) error {
	for _, r := range s.Replicas {
		if err := q.askReplica(s, r); err != nil {
			return err
		}
	}
	blocks := q.tableBlocks(s)
	return s.wrap(inOrder(ctx, len(blocks), func(i int) int64 { return int64(blocks[i].block.Length) },
		func(ctx context.Context, i int) ([]stream.Entry, error) { return q.readEntries(ctx, s, blocks[i]) },
		func(i int, entries []stream.Entry) error {
			for _, e := range entries {
				q.addEntry(s, blocks[i], e)
			}
			return nil
		}))
}

func (q *query) tableBlocks(s *survey) (blocks []*tableBlock) {
	byShare := make(map[slot.Share][]*target)
	known := make(map[extent]*tableBlock)
	for _, c := range s.checkpoints {
		targets := q.targets
		if share := s.id.ShareOf(c.Group, c.Share); !share.Empty() {
			if _, ok := byShare[share]; !ok {
				byShare[share] = slices.DeleteFunc(slices.Clone(targets), func(t *target) bool { return !share.HasKey(t.Name.Affinity()) })
			}
			targets = byShare[share]
		}
		for _, table := range c.Tables {
			last := -1
			for _, t := range targets {
				i := table.BlockOf(string(t.Name))
				if i <= last {
					continue
				}
				last = i
				b := table.Blocks[i]
				at := extent{interval{0, uint64(b.Length)}, coldobject.ID{Group: c.Group, Object: b.Object}, b.Offset}
				if known[at] == nil {
					known[at] = &tableBlock{group: c.Group, block: b}
					blocks = append(blocks, known[at])
				}
				known[at].of = append(known[at].of, c)
			}
		}
	}
	return blocks
}

func (q *query) readEntries(ctx context.Context, s *survey, b *tableBlock) (entries []stream.Entry, _ error) {
	for row, err := range manifest.Rows(ctx, s.Store, b.group, []manifest.Table{{Blocks: []manifest.Block{b.block}}}) {
		if manifest.IsLost(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		if row.Entry == nil || len(q.byName[stream.Name(row.Name)]) == 0 {
			continue
		}
		switch e, err := stream.DecodeEntry(row.Entry); {
		case err == nil:
			entries = append(entries, e)
		case !errors.Is(err, stream.ErrCodec):
			return nil, err
		}
	}
	return entries, nil
}

func (q *query) addEntry(s *survey, b *tableBlock, e stream.Entry) {
	info := e.Info()
	if t := q.target(info.Name, info.ID); t != nil && t.is(&info) {
		sharesLog := slices.ContainsFunc(b.of, t.Origin.sharesLog) &&
			!s.doubtful(t.Origin, coldobject.ID{Group: b.group, Object: b.block.Object})
		t.addWitness(s, b.group, &info, e.Flushed(), sharesLog)
	}
}

// is reports whether an entry with the stream's name may be of the same incarnation.
func (t *target) is(info *stream.Info) bool {
	return info.ID == t.ID && info.Created == t.Created && info.JSON == t.JSON
}

// addWitness returns the witness for a group's entry, and keeps it unless it has enough like it.
func (t *target) addWitness(s *survey, group uint32, info *stream.Info, flushed *stream.Flushed, sharesLog bool) *witness {
	w := &witness{
		place: s, tail: info.Tail, digest: info.Digest,
		offsets: SameOffsets(info, &stream.Info{ID: t.ID, Tail: t.Tail, History: t.History}),
	}
	w.ours = sharesLog && !t.contradicts(w)
	from := flushed.From
	for _, x := range flushed.Extents {
		if at := (interval{from, x.To}); t.wanted.overlaps(at) || x.To > t.Tail {
			w.extents = append(w.extents, extent{at, coldobject.Of(group, x.Object), x.Offset})
		}
		from = x.To
	}
	alike := 0
	for _, other := range t.witnesses {
		if other.place != s || other.ours != w.ours {
			continue
		}
		if alike++; alike == maxWitnesses || other.tail == w.tail && other.offsets == w.offsets && slices.Equal(other.extents, w.extents) {
			return w
		}
	}
	t.witnesses = append(t.witnesses, w)
	return w
}

// contradicts reports whether a witness has other bytes than the stream up to the same tail, under
// the same offsets.
func (t *target) contradicts(w *witness) bool {
	return t.hasDigest && w.digest != nil && w.tail == t.Tail && w.offsets == t.Tail &&
		w.digest.From == t.digest.From() && !t.digest.Equal(w.digest.Check(t.JSON))
}
