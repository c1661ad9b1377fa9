package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Findings are what Verify found in a bucket.
type Findings struct {
	Groups  []Group // as a restore would give them back
	Lost    []stream.Name
	Backups []manifest.BackupID
	Objects int   // that were read
	Bytes   int64 // in them

	Damage  []error  // what is damaged or missing
	Leaving int      // objects that nothing needs, and that nodes are about to name or delete
	Unknown []string // objects that nothing needs, and that should be gone
}

// leavesWithin is how long after the last change of a group its leader has deleted what nothing
// needs: an hour for readers, two until it has found what an earlier leader left, and one to spare.
const leavesWithin = 4 * time.Hour

// Verify reads everything in a bucket, and writes nothing. Each stream must have all of its bytes,
// now and in the named backups. Nodes may use the bucket meanwhile, but delete objects that were
// still needed an hour ago: a slower Verify may miss them. The error says why it could not begin.
func Verify(ctx context.Context, b objstore.Conditional) (*Findings, error) {
	s := &source{bucket: b}
	if err := s.identify(ctx); err != nil {
		return nil, err
	}
	v := &verifier{bucket: b, objects: make(map[string]*coldobject.Index), needed: make(map[string]bool), pinned: make(map[uint32]uint64)}
	if err := s.list(ctx); err != nil {
		return nil, err
	}
	backups, err := manifest.Backups(ctx, b, s.id.Groups)
	if err != nil {
		return nil, err
	}
	if _, err := manifest.ReadRoot(ctx, b, 0); len(backups) == 0 || !errors.Is(err, objstore.ErrNotFound) {
		v.Groups, v.Lost = v.view(ctx, s, s.readRoots(ctx))
	}
	for _, id := range backups {
		of, damaged := &source{bucket: b, id: s.id, found: s.found, sizes: s.sizes}, len(v.Damage)
		err := of.readParts(ctx, id)
		if errors.Is(err, errApart) {
			continue // it is being made, or deleted
		}
		v.Backups = append(v.Backups, id)
		v.view(ctx, of, err)
		for i, err := range v.Damage[damaged:] {
			v.Damage[damaged+i] = fmt.Errorf("backup %s: %w", id.Name, err)
		}
	}
	if err := v.others(ctx, s); err != nil {
		return nil, err
	}
	return &v.Findings, ctx.Err()
}

type verifier struct {
	Findings
	bucket  objstore.Store
	objects map[string]*coldobject.Index // that were read; nil for a damaged one
	needed  map[string]bool
	pinned  map[uint32]uint64 // greatest number of an object that backups may need, by group
	partial bool              // it is not known of all groups what they need
}

func (v *verifier) damaged(err error) { v.Damage = append(v.Damage, err) }

// view checks the state that some roots describe, and returns what a restore would give back.
func (v *verifier) view(ctx context.Context, s *source, err error) ([]Group, []stream.Name) {
	if err != nil {
		v.damaged(err)
		v.partial = true
		return nil, nil
	}
	for _, part := range s.parts {
		v.pinned[part.Root.Group] = max(v.pinned[part.Root.Group], part.To)
	}
	var groups []*stream.Machine
	for g, root := range s.roots {
		m, err := s.group(ctx, uint32(g), root)
		if m == nil { // otherwise it only lacks objects, which are reported one by one
			v.damaged(fmt.Errorf("group %d: %w", g, err))
			v.partial = true
			m = stream.NewMachine(uint32(g))
		}
		groups = append(groups, m)
		v.read(ctx, root.Keys())
	}
	v.read(ctx, dataOf(groups))
	c := coverage{objects: v.objects, groups: groups, slots: s.slots}
	lost := stream.Reconcile(groups, c.place, time.Now().UnixMilli())
	v.Damage = append(v.Damage, c.check()...)
	return s.report(groups), lost.Forks
}

// read reads objects that something needs.
func (v *verifier) read(ctx context.Context, keys []string) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return v.needed[key] })
	for _, key := range keys {
		v.needed[key] = true
	}
	for i, err := range v.readAll(ctx, keys) {
		if err != nil {
			v.damaged(fmt.Errorf("%s: %w", keys[i], err))
		}
	}
}

// others looks at the objects that nothing needs.
func (v *verifier) others(ctx context.Context, s *source) error {
	var keys []string
	for object, err := range v.bucket.List(ctx, "") {
		if err != nil {
			return err
		}
		if _, ok := coldobject.ParseAnyKey(object.Key); ok && !v.needed[object.Key] {
			keys = append(keys, object.Key)
		}
	}
	for i, err := range v.readAll(ctx, keys) {
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			v.damaged(fmt.Errorf("%s: %w", keys[i], err))
		}
	}
	if v.partial {
		return nil
	}
	recent := make(map[uint32]bool)
	for _, key := range keys {
		id, _ := coldobject.ParseAnyKey(key)
		if _, asked := recent[id.Group]; !asked {
			recent[id.Group] = rootIsRecent(ctx, s.bucket, id.Group)
		}
		switch {
		case recent[id.Group]:
			v.Leaving++
		case id.Object <= v.pinned[id.Group]: // nodes of release 070537e keep it as long as the backup
			v.Leaving++
		case int(id.Group) >= len(s.roots), mayLeave(id.Object, s.roots[id.Group]): // of a group that has just come of a split
			v.Leaving++
		default:
			v.Unknown = append(v.Unknown, key)
		}
	}
	return nil
}

// rootIsRecent reports whether a group's root was replaced within leavesWithin. Each election
// replaces the checkpoint, also of a group whose last change is long ago.
func rootIsRecent(ctx context.Context, b objstore.Conditional, group uint32) bool {
	_, _, age, err := b.ReadAged(ctx, coldobject.Prefix(group)+"root.json", manifest.MaxRoot)
	return err == nil && age < leavesWithin
}

// mayLeave reports whether a group's leader may still have to deal with an object that nothing needs. A leader puts objects
// before the root that names them, so what is newer than all that the root names may hold bytes that only nodes know of.
func mayLeave(object uint64, root *manifest.Root) bool {
	newest := uint64(0)
	for _, key := range root.Keys() {
		id, _ := coldobject.ParseAnyKey(key)
		newest = max(newest, id.Object)
	}
	return object > newest || time.Since(time.UnixMilli(root.Cut)) < leavesWithin
}

// Summary says in one line what is wrong, or nothing.
func (f *Findings) Summary() error {
	var wrong []string
	if n := len(f.Damage); n > 0 {
		wrong = append(wrong, fmt.Sprintf("%d things are damaged, missing or cannot be read", n))
	}
	if n := len(f.Unknown); n > 0 {
		wrong = append(wrong, fmt.Sprintf("nothing needs %d objects, which should be gone", n))
	}
	if wrong == nil {
		return nil
	}
	return errors.New(strings.Join(wrong, "; "))
}

// readAll reads objects whole, checks them, and keeps their indexes. The errors are in the order
// of the keys.
func (v *verifier) readAll(ctx context.Context, keys []string) []error {
	errs := make([]error, len(keys))
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(copiesAtOnce)
	for i, key := range keys {
		all.Go(func() error {
			content, err := readObject(ctx, v.bucket, key)
			var index *coldobject.Index
			if err == nil {
				id, _ := coldobject.ParseAnyKey(key)
				index, err = coldobject.ReadIndex(ctx, loaded(content), id, int64(len(content)))
			}
			mu.Lock()
			defer mu.Unlock()
			if errs[i] = err; err == nil {
				v.objects[key] = index
				v.Objects++
				v.Bytes += int64(len(content))
			}
			return nil
		})
	}
	_ = all.Wait() // errs has them
	return errs
}

// readObject reads a whole object, and checks it.
func readObject(ctx context.Context, b objstore.Store, key string) ([]byte, error) {
	object, err := b.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	content := make([]byte, object.Size)
	if _, err := b.Get(ctx, key, content, 0); err != nil {
		return nil, err
	}
	id, _ := coldobject.ParseAnyKey(key)
	return content, coldobject.Verify(ctx, id, content)
}

// loaded is an object in memory.
type loaded []byte

// ReadAt implements coldobject.Source.
func (l loaded) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(l).ReadAt(dst, offset)
}

// lossesInError bounds the losses that an error names. The report has all.
const lossesInError = 3

// isDamage tells what is missing or corrupt from failures that may pass.
func isDamage(err error) bool {
	_, corrupt := errors.AsType[*coldobject.CorruptionError](err)
	return corrupt || errors.Is(err, objstore.ErrNotFound) || errors.Is(err, manifest.ErrDamaged)
}

// CheckLosses returns ErrIncomplete if the options do not accept the plan's losses. Unlike Check, it does not wait.
func (p *Plan) CheckLosses() error {
	accepted, remedy := p.options.Partial, "--partial restores the rest"
	if p.rootless && p.TakesOver { // the new cluster would delete the lost group's objects
		accepted, remedy = false, "--partial with --to restores the rest, and leaves the objects of the lost group where they are"
	}
	if len(p.Losses) == 0 || accepted {
		return nil
	}
	return fmt.Errorf("%w; %s. Losses: %d, such as:\n%w",
		ErrIncomplete, remedy, len(p.Losses), errors.Join(p.Losses[:min(len(p.Losses), lossesInError)]...))
}

// listLosses adds the bytes in lost objects to the damage. Their streams keep all other bytes and
// offsets, and are whole again when the object is put back.
func (p *Plan) listLosses() {
	p.Losses = slices.Clone(p.damage)
	for _, m := range p.groups {
		m.Each("", m.Time(), func(info stream.Info) bool {
			p.eachHole(info.Name, info.ID, info.First, info.Tail, func(from, to uint64, key string) {
				p.Losses = append(p.Losses, fmt.Errorf("stream %q: %d bytes from offset %s to %s: %s: %w",
					info.Name, to-from, info.At(from), info.At(to), key, objstore.ErrNotFound))
			})
			if s := info.Snapshot; s != nil {
				p.eachHole(info.Name.Snapshot(), s.ID, 0, s.Size, func(_, _ uint64, key string) {
					p.Losses = append(p.Losses, fmt.Errorf("stream %q: its snapshot: %s: %w", info.Name, key, objstore.ErrNotFound))
				})
			}
			return true
		})
	}
	if len(p.Losses) > len(p.damage) {
		p.Losses = append(p.Losses, p.objects.unlisted...)
	}
}

// eachHole visits the ranges among the bytes [from, to) of a stream, inherited ones too, whose object is lost.
func (p *Plan) eachHole(name stream.Name, id, from, to uint64, visit func(from, to uint64, key string)) {
	group := uint32(p.place(name))
	plan, _ := p.groups[group].ColdPlan(name, id, from, to) // Reconcile has dropped forks without a source
	for _, s := range plan.Spans {
		if s.Inherited != nil {
			p.eachHole(s.Inherited.Source, s.Inherited.SourceID, s.From, s.To, visit)
		} else if p.objects.lost(group, s.Cold.Object) {
			visit(s.From, s.To, coldobject.Of(group, s.Cold.Object).Key())
		}
	}
}

// readableParts returns a root without the tables' blocks and the metadata entries that are
// missing or damaged, and says what these had.
func readableParts(ctx context.Context, b objstore.Store, root *manifest.Root) (_ *manifest.Root, losses []error, _ error) {
	rest := *root
	if _, err := cold.ReadMetadata(ctx, b, root); isDamage(err) {
		rest.Metadata = 0
		losses = append(losses, fmt.Errorf("group %d: its subscriptions and bucket settings: %w", root.Group, err))
	} else if err != nil {
		return nil, nil, err
	}
	rest.Tables = make([]manifest.Table, len(root.Tables))
	for i, table := range root.Tables {
		for j, block := range table.Blocks {
			one := &manifest.Root{Group: root.Group, Tables: []manifest.Table{{Blocks: table.Blocks[j : j+1]}}}
			switch err := manifest.Each(ctx, b, one, func(string, []byte) error { return nil }); {
			case err == nil:
				rest.Tables[i].Blocks = append(rest.Tables[i].Blocks, block)
			case isDamage(err):
				losses = append(losses, fmt.Errorf("group %d: %s may be missing, outdated, or back after a deletion: %w",
					root.Group, namesIn(table.Blocks[j:]), err))
			default:
				return nil, nil, err
			}
		}
	}
	return &rest, losses, nil
}

// namesIn describes the streams of the first of some blocks.
func namesIn(blocks []manifest.Block) string {
	names := "streams"
	if blocks[0].First != "" {
		names += fmt.Sprintf(" from %q on", blocks[0].First)
	}
	if len(blocks) > 1 {
		names += fmt.Sprintf(" before %q", blocks[1].First)
	}
	return names
}
