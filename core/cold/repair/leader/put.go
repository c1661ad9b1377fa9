package leader

import (
	"bytes"
	"context"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/repair"
	"ursula/core/stream"
)

// Put implements repair.Cluster. If the object becomes garbage and is deleted meanwhile, the copy
// is an orphan.
func (n *Node) Put(ctx context.Context, group uint32, key string, content []byte) (repair.Outcome, error) {
	outcome, err := n.put(ctx, group, key, content)
	if objcheck.IsWithheld(err) { // a repetition would fail too, and then end the whole repair
		return "", refuse("%w", err)
	}
	return outcome, err
}

func (n *Node) put(ctx context.Context, group uint32, key string, content []byte) (repair.Outcome, error) {
	if len(content) > repair.MaxObject {
		return "", refuse("an object has at most %d bytes", repair.MaxObject)
	}
	// Unlike a flush, a copy does not wait for the claim of a root.
	if _, err := n.checkOwner(ctx); err != nil {
		return "", err
	}
	if backup, of, ok := manifest.ParseBackupKey(key); ok && of == group {
		return n.putPart(ctx, group, backup, content)
	}
	id, ok := coldobject.ParseAnyKey(key)
	if !ok {
		return "", refuse("%q is not the key of a cold object, or of a backup's part of group %d", key, group)
	}
	g, err := n.lead(ctx, group)
	if err != nil {
		return "", err
	}
	if err := coldobject.Verify(ctx, id, content); err != nil {
		return "", refuse("the copy is not intact: %w", err)
	}
	if c, err := n.check(ctx, key); err != nil || c == intact {
		return repair.Unneeded, err
	}
	if needed, err := n.needs(ctx, g, key); !needed {
		return repair.Unneeded, err
	}
	if key == id.Key() {
		if err := checkFit(ctx, g, id, content); err != nil {
			return "", err
		}
	}
	if err := n.options.Objects.Put(ctx, key, content); err != nil {
		return "", err
	}
	n.options.Log.Info("a repair has put back an object", "group", group, "object", key)
	return repair.Stored, n.Recovered(ctx, key)
}

// Recovered tells this node that an object has been put back, here or by another node.
func (n *Node) Recovered(ctx context.Context, key string) error {
	return n.options.Flusher.Recovered(ctx, key)
}

// needs reports whether a group's state, root or backups are known to need an object.
func (n *Node) needs(ctx context.Context, g cold.Group, key string) (bool, error) {
	if cold.StreamsNeed(g, key) {
		return true, nil
	}
	var earlier *cold.Needs
	if s := n.last(g); s != nil {
		if earlier = s.needs; earlier.Of(key).Any() {
			return true, nil
		}
	}
	needs, _, err := n.readNeeds(ctx, g, earlier)
	return err == nil && needs.Of(key).Any(), err
}

// checkFit refuses a copy unless it has the size, and each of the ranges, that a group's state
// knows of the object. It also refuses one that a stream's digest refutes.
func checkFit(ctx context.Context, g cold.Group, id coldobject.ID, copied coldobject.Memory) error {
	state, object := g.Freeze(), id.In(g.ID())
	defer state.Release()
	if size := state.ObjectSize(object); size != 0 && size != int64(len(copied)) {
		return refuse("the copy of %s has %d bytes, and the object had %d", id.Key(), len(copied), size)
	}
	index, err := coldobject.ReadIndex(ctx, copied, id, int64(len(copied)))
	if err != nil {
		return refuse("the copy is not intact: %w", err)
	}
	fitting, streams := 0, streamsOf(state, index)
	for _, st := range streams {
		for _, r := range st.Ranges {
			if e, ok := entryOf(index, st, r); ok && r.Object == object && hasRecords(e, st, r) {
				fitting++
			}
		}
	}
	if err := state.Err(); err != nil {
		return err
	}
	if live := state.LiveIn(object).Ranges; fitting != live {
		return refuse("the copy of %s has only %d of the object's %d ranges in their places", id.Key(), fitting, live)
	}
	return checkDigests(ctx, id, object, copied, index, streams)
}

// checkDigests compares a copy with each digest that covers only bytes in it. Up to release 0.6,
// another history may have used the same key for an object that differs only in its bytes. Other
// digests would need reads from the store.
func checkDigests(ctx context.Context, id coldobject.ID, object uint64, copied coldobject.Memory, index *coldobject.Index, streams []*stream.Stored) error {
	var size uint64
	for _, e := range index.Entries() {
		size = max(size, e.Offset+e.To-e.From)
	}
	var payload []byte // read as far as it is needed
	for _, st := range streams {
		if !isDigestedIn(st, object) {
			continue
		}
		sum := stream.NewDigestCheck(st.Info.Digest.From, st.Info.JSON)
		for _, r := range st.Ranges {
			from, end := r.Offset+max(r.From.Position, sum.From())-r.From.Position, r.Offset+r.To.Position-r.From.Position
			if from >= end {
				continue
			}
			for at := uint64(len(payload)); at < end; at = uint64(len(payload)) {
				n := min(readStep, size-at)
				parts, err := coldobject.Read(ctx, copied, id, at, n, make([]byte, coldobject.Space(at, n)))
				if err != nil {
					return refuse("the copy is not intact: %w", err)
				}
				payload = append(payload, bytes.Join(parts, nil)...)
			}
			sum = sum.Add(payload[from:end])
		}
		if !sum.Equal(st.Info.Digest.Check(st.Info.JSON)) {
			return refuse("the copy of %s has other bytes of %q than its digest", id.Key(), st.Info.Name)
		}
	}
	return nil
}

// isDigestedIn reports whether a stream has a digest, and all bytes that it covers are in one
// object.
func isDigestedIn(st *stream.Stored, object uint64) bool {
	d, ranges := st.Info.Digest, st.Ranges
	return d != nil && len(ranges) > 0 && ranges[0].From.Position <= d.From && ranges[len(ranges)-1].To.Position == st.Info.Tail &&
		!slices.ContainsFunc(ranges, func(r stream.StoredRange) bool { return r.To.Position > d.From && r.Object != object })
}
