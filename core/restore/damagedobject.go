package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// damagedObject is a cold object of which no place has an intact copy.
type damagedObject struct {
	key       string
	copied    int64  // bytes; 0 if nothing of it can be used
	corrected error  // says where a flipped bit was undone, if that made it whole
	blocks    []bool // marks the blocks with any other damage
}

// copyDamaged combines the intact parts of all copies of an object, undoes a flipped bit if that is
// all the damage, and copies the result if any of its blocks can be read. It replaces a damaged
// copy in the target only with an intact one, or if losses are accepted.
func copyDamaged(ctx context.Context, t *transfer, to objstore.Store, places []objstore.Store, partial bool) (d damagedObject, err error) {
	key := t.key
	id, _ := coldobject.ParseKey(key)
	var best []byte
	for _, from := range places {
		content, err := t.read(ctx, from)
		switch {
		case err != nil && !manifest.IsLost(err):
			return d, err
		case len(content) == len(best):
			coldobject.Combine(id, best, content)
			coldobject.Combine(id, content, best)
		case best == nil || damagedBlocks(ctx, id, best) == nil: // it may be truncated
			best = content
		}
		if coldobject.Verify(ctx, id, best) == nil {
			break
		}
		if offset, corrected := coldobject.CorrectFlip(ctx, id, content); corrected {
			best, d.corrected = content, correction(key, offset)
			break
		}
	}
	d.key, d.blocks = key, damagedBlocks(ctx, id, best)
	if !slices.Contains(d.blocks, false) {
		return d, ctx.Err()
	}
	d.copied = int64(len(best))
	if places[0] != to || partial || d.corrected == nil && !slices.Contains(d.blocks, true) {
		if err := to.Put(ctx, key, best); err != nil {
			// Do not wrap err: a missing target does not mean that the object is damaged.
			return d, fmt.Errorf("%v", err)
		}
	}
	return d, ctx.Err()
}

// damagedBlocks reports for each block of an object whether it is damaged. It returns nil if the
// index is, because readers need that.
func damagedBlocks(ctx context.Context, id coldobject.ID, content []byte) (damaged []bool) {
	index, err := coldobject.ReadIndex(ctx, loaded(content), id, int64(len(content)))
	if err != nil {
		return nil
	}
	var size uint64
	for _, e := range index.Entries() {
		size = max(size, e.Offset+e.To-e.From)
	}
	reader, buffer := coldobject.NewReader(), make([]byte, coldobject.Space(0, coldobject.BlockSize))
	for at := uint64(0); at < size; at += coldobject.BlockSize {
		_, err := reader.Read(ctx, loaded(content), id, at, min(size-at, coldobject.BlockSize), buffer)
		damaged = append(damaged, err != nil)
	}
	return damaged
}

// noteDamaged records what is lost with a damaged object.
func (p *Plan) noteDamaged(d damagedObject) {
	p.Copied += d.copied
	switch {
	case d.corrected != nil:
		p.damage = append(p.damage, d.corrected)
	case d.copied == 0:
		p.objects.damaged[d.key] = true
	default:
		p.objects.holes[d.key] = d.blocks
	}
}

// eachLost visits the ranges of a cold span that are in a lost object, or in its damaged blocks.
func (o *objects) eachLost(group uint32, s stream.Span, visit func(from, to uint64, key string)) {
	key := coldobject.Of(group, s.Cold.Object).Key()
	if o.lost(group, s.Cold.Object) {
		visit(s.From, s.To, key)
		return
	}
	for i, damaged := range o.holes[key] {
		start := uint64(i) * coldobject.BlockSize
		from, to := max(start, s.Cold.Offset), min(start+coldobject.BlockSize, s.Cold.Offset+s.To-s.From)
		if damaged && from < to {
			visit(s.From+from-s.Cold.Offset, s.From+to-s.Cold.Offset, key)
		}
	}
}

// errDamagedObject is the cause of a loss in an object that exists.
var errDamagedObject = errors.New("the object is damaged")

// whyLost returns why bytes of an object are lost.
func (o *objects) whyLost(key string) error {
	if o.damaged[key] || o.holes[key] != nil {
		return errDamagedObject
	}
	return objstore.ErrNotFound
}
