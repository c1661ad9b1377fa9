package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// maxListed bounds the streams that a report names for bytes in lost objects. Further ones are
// counted.
const maxListed = 100_000

// lossesInError bounds the losses that an error names. The report has all.
const lossesInError = 3

// CheckLosses returns ErrIncomplete if the options do not accept the plan's losses. Unlike Check,
// it does not wait.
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
// offsets, and are whole again when the object is put back. It returns an error if the list would
// be a guess: a store that may have the objects did not answer.
func (p *Plan) listLosses(ctx context.Context) (err error) {
	p.Losses = slices.Clone(p.damage)
	if len(p.objects.holes) == 0 && !slices.ContainsFunc(dataKeys(p.groups), func(key string) bool { return len(p.objects.places(key)) == 0 }) {
		return indexErr(p.groups) // without a pass over all streams
	}
	more := make(map[string]int) // ranges beyond maxListed, by the key of their object
	add := func(key, format string, args ...any) {
		if len(p.Losses)-len(p.damage) == maxListed {
			more[key]++
			return
		}
		p.Losses = append(p.Losses, fmt.Errorf("%s: %s: %w", fmt.Sprintf(format, args...), key, p.objects.whyLost(key)))
	}
	for _, m := range p.groups {
		m.Each("", m.Time(), func(info stream.Info) bool {
			var gaps []search.Gap
			var keys []string
			p.eachHole(info.Name, info.ID, info.First, info.Tail, func(from, to uint64, key string) {
				gaps, keys = append(gaps, search.Gap{From: from, To: to}), append(keys, key)
			})
			if len(gaps) > 0 && len(p.Losses)-len(p.damage) < maxListed {
				s := search.NewStream(nil, m.Group(), &info)
				err = s.Resume(ctx, gaps, p.readInherited)
			}
			for i, gap := range gaps {
				end := "; the bytes after them cannot be read yet"
				if gap.Resume != 0 {
					end = " to " + info.At(gap.Resume).String()
				}
				add(keys[i], "stream %q: %d bytes from offset %s%s", info.Name, gap.To-gap.From, info.At(gap.From), end)
			}
			if s := info.Snapshot; s != nil {
				p.eachHole(info.Name.Snapshot(), s.ID, 0, s.Size, func(_, _ uint64, key string) {
					add(key, "stream %q: its snapshot", info.Name)
				})
			}
			if f := info.Fold; info.NeedsFold() { // any other is computed again
				p.eachHole(info.Name.Fold(), f.ID, 0, f.Size, func(_, _ uint64, key string) {
					add(key, "stream %q: its fold", info.Name)
				})
			}
			return err == nil
		})
		if err != nil {
			return fmt.Errorf("read the bytes after a gap: %w", err)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(more)) {
		p.Losses = append(p.Losses, fmt.Errorf("%d more ranges of streams: %s: %w", more[key], key, p.objects.whyLost(key)))
	}
	if len(p.Losses) > len(p.damage) && len(p.objects.unlisted) > 0 {
		return fmt.Errorf("streams need objects that may be in a store that does not answer: repeat the command when it does; "+
			"if it is gone for good, put an empty store in its place: %w", errors.Join(p.objects.unlisted...))
	}
	return indexErr(p.groups)
}

// indexErr returns why the entries of some groups could not be read or written. Streams then seem
// to be missing.
func indexErr(groups []*stream.Machine) error {
	for g, m := range groups {
		if err := m.Err(); err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
	}
	return nil
}

// eachHole visits the ranges among the bytes [from, to) of a stream, inherited ones too, whose
// object is lost.
func (p *Plan) eachHole(name stream.Name, id, from, to uint64, visit func(from, to uint64, key string)) {
	group := uint32(p.groupOf(name))
	// Reconcile has dropped forks without a source.
	plan, _ := p.groups[group].ColdPlan(name, id, from, to)
	for _, s := range plan.Spans {
		if s.Inherited != nil {
			p.eachHole(s.Inherited.Source, s.Inherited.SourceID, s.From, s.To, visit)
		} else {
			p.objects.eachLost(group, s, p.exceptFindable(incarnation{name, id}, visit))
		}
	}
}

// readInherited is a search.ReadFunc that also reads the bytes that a fork inherits.
func (p *Plan) readInherited(ctx context.Context, s *search.Stream, from, to uint64) (data []byte, _ error) {
	plan, err := p.groups[p.groupOf(s.Name)].InheritedPlan(s.Name, s.ID, from, to)
	for _, span := range plan.Spans {
		parts := span.Hot
		if in := span.Inherited; in != nil {
			parts = make([][]byte, 1)
			parts[0], err = p.readInherited(ctx, &search.Stream{Name: in.Source, ID: in.SourceID}, span.From, span.To)
		} else if span.Cold != nil {
			parts, err = p.objects.read(ctx, *span.Cold, span.To-span.From)
		}
		if manifest.IsLost(err) || errors.Is(err, objstore.ErrArchived) {
			return nil, objstore.ErrNotFound
		} else if err != nil {
			return nil, err
		}
		data = append(data, slices.Concat(parts...)...)
	}
	return data, err
}

// readableParts returns a root without the tables' blocks and the metadata entries that are missing
// or damaged, and says what these had.
func readableParts(ctx context.Context, b objstore.Store, root *manifest.Root) (_ *manifest.Root, losses []error, _ error) {
	rest := *root
	if _, err := cold.ReadMetadata(ctx, b, root); manifest.IsLost(err) {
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
			case manifest.IsLost(err) && hasOnlyRefRows(table.Blocks[j:]):
				losses = append(losses, errRefRowsLost)
			case manifest.IsLost(err):
				losses = append(losses, fmt.Errorf("group %d: %s may be missing, outdated, or back after a deletion: %w",
					root.Group, namesIn(table.Blocks[j:]), err))
			default:
				return nil, nil, err
			}
		}
	}
	return &rest, losses, nil
}

// errRefRowsLost stands for a block that had only reference rows. The root is incomplete without
// it, but a restore loses nothing.
var errRefRowsLost = errors.New("reference rows are lost")

// hasOnlyRefRows reports whether the first of some blocks has nothing but reference rows.
func hasOnlyRefRows(blocks []manifest.Block) bool {
	return len(blocks) > 1 && stream.OnlyRefRowsBetween(stream.Name(blocks[0].First), stream.Name(blocks[1].First))
}

// noteLosses adds the losses of a group's root to the report.
func (p *Plan) noteLosses(group uint32, losses []error) {
	ofStreams := slices.DeleteFunc(slices.Clone(losses), func(loss error) bool { return errors.Is(loss, errRefRowsLost) })
	if len(losses) > 0 && len(ofStreams) == 0 {
		p.Repaired = append(p.Repaired, fmt.Sprintf("the manifest's table of group %d", group))
	}
	p.damage = append(p.damage, ofStreams...)
}

// namesIn describes the streams of the first of some blocks.
func namesIn(blocks []manifest.Block) string {
	names := "streams"
	if blocks[0].First != "" {
		names += fmt.Sprintf(" from %q on", stream.Name(blocks[0].First).Stem())
	}
	if len(blocks) > 1 {
		names += stream.DescribeEnd(stream.Name(blocks[1].First))
	}
	return names
}
