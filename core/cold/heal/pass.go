package heal

import (
	"context"
	"errors"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

const (
	maxRuns     = 16   // callers of CheckNow that are remembered
	maxUnhealed = 1024 // keys in a Pass
)

// Pass is the progress of a pass that CheckNow has begun.
type Pass struct {
	Read, Of int // objects
	Healed   int
	Unhealed []string // first keys of needed copies that remain damaged, unreadable or missing
	Done     bool
	Err      error // why the pass has ended early
}

// Refill fetches the copies that the disk lacks, and calls found with the outcome for each.
type Refill func(ctx context.Context, found func(key string, fetched bool)) error

// CheckNow reads all objects once, without regard to the schedule, and returns at once with the
// progress. A caller polls with the same run. A new run makes the pass begin again, so that it
// covers all damage from before the first call. Only needed objects count as unhealed. The last
// step is refill, unless it is nil. The pass ends when the Healer is closed.
func (p *ChecksumScan) CheckNow(run string, needed func(key string) bool, refill Refill) Pass {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.runs, run) {
		p.runs = append(p.runs[max(len(p.runs)+1-maxRuns, 0):], run)
		if p.cancel != nil {
			p.cancel()
		}
		s, pass := p.options.Healer, new(Pass)
		ctx, cancel := context.WithCancel(s.life)
		p.pass, p.cancel = pass, cancel
		s.mu.Lock()
		if pass.Err = ctx.Err(); pass.Err == nil {
			s.running.Go(func() { p.hurry(ctx, pass, needed, refill) })
		}
		pass.Done = pass.Err != nil
		s.mu.Unlock()
	}
	pass := *p.pass
	pass.Unhealed = slices.Clone(pass.Unhealed)
	return pass
}

func (p *ChecksumScan) hurry(ctx context.Context, pass *Pass, needed func(string) bool, refill Refill) {
	update := func(change func()) {
		p.mu.Lock()
		defer p.mu.Unlock()
		change()
	}
	count := func(key string, healed, bad bool) {
		update(func() {
			pass.Read++
			pass.Of = max(pass.Of, pass.Read)
			if healed {
				pass.Healed++
			} else if bad && len(pass.Unhealed) < maxUnhealed {
				pass.Unhealed = append(pass.Unhealed, key)
			}
		})
	}
	each := func(visit func(coldobject.ID, objstore.Object)) error {
		for object, err := range p.options.Objects.List(ctx, "") {
			if err = errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			if id, ok := coldobject.ParseAnyKey(object.Key); ok {
				visit(id, object)
			}
		}
		return ctx.Err()
	}
	err := each(func(coldobject.ID, objstore.Object) { update(func() { pass.Of++ }) })
	if err == nil {
		err = each(func(id coldobject.ID, object objstore.Object) {
			bad := isBad(p.read(ctx, id, object))
			healed := bad && p.options.Healer.Restore(ctx, object.Key)
			bad = bad && needed(object.Key)
			count(object.Key, healed, bad)
		})
	}
	if err == nil && refill != nil {
		err = refill(ctx, func(key string, fetched bool) { count(key, fetched, !fetched) })
	}
	update(func() { pass.Done, pass.Err = true, err })
}

// Restore is like Heal, but disregards earlier failures. It reports whether the disk is now known
// to have no bad copy.
func (s *Store) Restore(ctx context.Context, key string) bool {
	s.release(key)
	_, err := s.Replace(ctx, key)
	return err == nil
}
