package restore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// This file is the oracle of TestSeedsOfRepairs. It decodes the stored formats, and does not use
// package search.

// versionedStore keeps each object as it was written, and tells the auditor of missing ones.
type versionedStore struct {
	shared
	versions shared
	auditor  *audit.Auditor
}

func isObject(key string) bool {
	_, ok := coldobject.ParseAnyKey(key)
	return ok
}

func (s *versionedStore) keep(ctx context.Context, key string, parts [][]byte) error {
	if !isObject(key) {
		return nil
	}
	return s.versions.Put(ctx, key, parts...)
}

func (s *versionedStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := s.keep(ctx, key, parts); err != nil {
		return err
	}
	return s.shared.Put(ctx, key, parts...)
}

func (s *versionedStore) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if err := s.keep(ctx, key, parts); err != nil {
		return "", err
	}
	return s.shared.Create(ctx, key, parts...)
}

func (s *versionedStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.shared.Get(ctx, key, dst, offset)
	if errors.Is(err, objstore.ErrNotFound) && !objstore.IsUnreported(ctx) {
		s.auditor.NotFound(key)
	}
	return n, err
}

// piece is the bytes [from, to) of a stream. Those that a fork inherits count as its source's.
type piece struct {
	name     stream.Name
	from, to uint64
}

func (p piece) String() string { return fmt.Sprintf("%q[%d, %d)", p.name, p.from, p.to) }

func (p piece) overlaps(q piece) bool { return p.name == q.name && p.from < q.to && q.from < p.to }

// without returns the parts of p that none of the others has, in order.
func (p piece) without(others []piece) []piece {
	i := slices.IndexFunc(others, p.overlaps)
	switch {
	case p.from >= p.to:
		return nil
	case i < 0:
		return []piece{p}
	}
	return append(piece{p.name, p.from, others[i].from}.without(others[i+1:]), piece{p.name, others[i].to, p.to}.without(others[i+1:])...)
}

// owned returns the byte at a position as a piece of the stream to which it was appended.
func (d *decay) owned(name stream.Name, at uint64) piece {
	for f := d.forks[name]; f != nil && at < uint64(len(f.inherited)); f = d.forks[name] {
		name = f.forked.Source
	}
	return piece{name, at, at + 1}
}

type failedRead struct {
	needs []piece
	err   error
}

// unreadable reads each record and snapshot by itself, and fails on a wrong byte.
func (d *decay) unreadable() (failed []failedRead) {
	read := func(name stream.Name, from stream.Offset, want string, needs ...piece) {
		var got []byte
		page, err := d.node.Read(d.t.Context(), name, store.ReadRequest{From: from, Max: uint64(len(want))})
		if err == nil {
			got, err = storetest.ReadPage(d.t.Context(), page)
		}
		if !bytes.HasPrefix([]byte(want), got) || err == nil && len(got) != len(want) || err != nil && !manifest.IsLost(err) {
			d.t.Errorf("%q at %d has the %d bytes %.20q, want the %d bytes %.20q: %v", name, from.Position, len(got), got, len(want), want, err)
		} else if err != nil {
			failed = append(failed, failedRead{needs, err})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.streams)) {
		info, err := d.node.Head(d.t.Context(), name)
		d.ok(err)
		if p := info.Snapshot; p != nil {
			read(name.Snapshot(), stream.Offset{}, stateAt(p.At), piece{name.Snapshot(), 0, p.Size})
		}
		all := d.streams[name].content(len(d.streams[name].records))
		for from := info.First; from < uint64(len(all)); {
			to := from + 1
			for all[to-1] != '\n' {
				to++
			}
			own := d.owned(name, from)
			own.to = to
			// A read looks at the byte before it, to see that a message begins.
			read(name, info.At(from), all[from:to], own, d.owned(name, max(from, 1)-1))
			from = to
		}
	}
	return failed
}

func (d *decay) contents(s shared) map[string][]byte {
	all := make(map[string][]byte)
	for object, err := range s.List(objstore.ListAll(d.t.Context()), "") {
		d.ok(err)
		if content, _, err := s.Read(d.t.Context(), object.Key, 1<<30); !errors.Is(err, objstore.ErrNotFound) {
			d.ok(err)
			all[object.Key] = content
		}
	}
	return all
}

// intact reports whether a store has an object as the present store has written it.
func (d *decay) intact(s shared, key string) bool {
	content, _, err := s.Read(d.t.Context(), key, 1<<30)
	written, _, unknown := d.store.versions.Read(d.t.Context(), key, 1<<30)
	return err == nil && unknown == nil && bytes.Equal(content, written)
}

func (d *decay) objects(s shared) (keys []string) {
	for object, err := range s.List(objstore.ListAll(d.t.Context()), "") {
		if d.ok(err); isObject(object.Key) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

// rotten returns the keys of the stored objects that have changed.
func (d *decay) rotten() []string {
	return slices.DeleteFunc(d.objects(d.store.shared), func(key string) bool { return d.intact(d.store.shared, key) })
}

// goodBytes returns the bytes of the streams that the store has in intact objects, whether or not
// anything refers to these.
func (d *decay) goodBytes() (good []piece) {
	for _, key := range d.objects(d.store.shared) {
		id, ok := coldobject.ParseKey(key)
		if !ok || !d.intact(d.store.shared, key) {
			continue
		}
		source := objstore.Source{Store: d.store.versions, Key: key}
		object, err := source.Store.Stat(d.t.Context(), key)
		d.ok(err)
		index, err := coldobject.ReadIndex(d.t.Context(), source, id, object.Size)
		d.ok(err)
		for _, e := range index.Entries() {
			s := d.streams[e.Name]
			if s == nil {
				continue
			}
			parts, err := coldobject.Read(d.t.Context(), source, id, e.Offset, e.To-e.From, make([]byte, coldobject.Space(e.Offset, e.To-e.From)))
			d.ok(err)
			if all := s.content(len(s.records)); e.To <= uint64(len(all)) && all[e.From:e.To] == string(bytes.Join(parts, nil)) {
				good = append(good, piece{e.Name, e.From, e.To})
			}
		}
	}
	return good
}

// sparesOfKnownDamage returns the bytes that are in objects on the list of damage, and that the
// store has a good copy of.
func (d *decay) sparesOfKnownDamage() (spares []piece) {
	known, err := d.node.Cold().Damage(d.t.Context())
	d.ok(err)
	good := d.goodBytes()
	for group := range uint32(d.node.Groups()) {
		page, err := d.cluster.Ranges(d.t.Context(), repair.Query{Group: group})
		d.ok(err)
		for _, r := range page.Ranges {
			if p := (piece{r.Name, r.From, r.To}); slices.ContainsFunc(known, func(n cold.DamageNote) bool { return n.Key == r.Key }) {
				spares = append(spares, p.without(p.without(good))...)
			}
		}
	}
	return spares
}

// provableBytes returns bytes whose good copy a repair must find: a store has them in an intact
// object, which a checkpoint of the present history names. That is one of the store's own, or a
// current root. A repair may prove more.
func (d *decay) provableBytes() (provable []piece) {
	ctx, current, present := d.t.Context(), make(map[piece]bool), true
	// Only snapshots use a name again within one history, so the current roots say which of them
	// count.
	incarnation := func(s *stream.Flushed) piece { return piece{name: s.Name, from: s.ID} }
	add := func(tables shared, root *manifest.Root, in ...storeCopy) {
		err := manifest.Each(ctx, tables, root, func(_ string, entry []byte) error {
			e, err := stream.DecodeEntry(entry)
			d.ok(err)
			s := e.Flushed()
			if present {
				current[incarnation(s)] = true
			}
			from := s.From
			for _, x := range s.Extents {
				key := coldobject.Of(root.Group, x.Object).Key()
				if current[incarnation(s)] && slices.ContainsFunc(in, func(c storeCopy) bool { return d.intact(c.store, key) }) {
					provable = append(provable, piece{s.Name, from, x.To})
				}
				from = x.To
			}
			return nil
		})
		if !manifest.IsLost(err) {
			d.ok(err)
		}
	}
	roots := func(s shared, in ...storeCopy) {
		for group := range uint32(3 + d.splits) {
			if root, err := manifest.ReadRoot(ctx, s, group); !errors.Is(err, objstore.ErrNotFound) {
				d.ok(err)
				add(s, root, in...)
			}
		}
	}
	own := storeCopy{"the store", d.store.shared}
	places := append(slices.Clone(d.copies), own)
	roots(own.store, append(slices.DeleteFunc(slices.Clone(places), func(c storeCopy) bool { return !slices.Contains(d.past, c.name) }), own)...)
	present = false
	for _, c := range places {
		if slices.Contains(d.past, c.name) {
			roots(c.store, c)
		}
		backups, err := manifest.Backups(ctx, c.store, 1)
		d.ok(err)
		for _, id := range backups {
			parts, _ := manifest.ReadBackupParts(ctx, c.store, id) // those that are there
			for _, part := range parts {
				if slices.Contains(d.past, id.Name) {
					add(c.store, &part.Root, c)
				}
			}
		}
	}
	return provable
}
