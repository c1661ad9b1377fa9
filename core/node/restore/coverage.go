package restore

import (
	"fmt"

	"ursula/core/cold/coldobject"
	"ursula/core/routing"
	"ursula/core/stream"
)

// coverage says whether streams have all of their bytes in objects that are whole.
type coverage struct {
	objects map[string]*coldobject.Index
	groups  []*stream.Machine
	slots   *routing.Map
}

func (c *coverage) place(name stream.Name) int { return int(c.slots.Group(name)) }

// check returns an error for each stream that lacks bytes.
func (c *coverage) check() (lacking []error) {
	for _, m := range c.groups {
		m.Each("", 0, func(info stream.Info) bool {
			err := c.covers(info.Name, info.ID, info.First, info.Tail)
			if snapshot := info.Snapshot; err == nil && snapshot != nil {
				err = c.covers(info.Name.Snapshot(), snapshot.ID, 0, snapshot.Size)
			}
			if err != nil {
				lacking = append(lacking, fmt.Errorf("stream %s: %w", info.Name, err))
			}
			return true
		})
	}
	return lacking
}

// covers goes through the bytes [from, to) of a stream, also those that it inherits.
func (c *coverage) covers(name stream.Name, id, from, to uint64) error {
	group := c.place(name)
	plan, err := c.groups[group].InheritedPlan(name, id, from, to)
	if err != nil || plan.To != to {
		return fmt.Errorf("bytes %d to %d are those of %s, which has them no more", from, to, name)
	}
	for _, s := range plan.Spans {
		switch {
		case s.Inherited != nil:
			err = c.covers(s.Inherited.Source, s.Inherited.SourceID, s.From, s.To)
		case s.Cold == nil || !c.has(uint32(group), name, s):
			err = fmt.Errorf("bytes %d to %d are missing", s.From, s.To)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// has reports whether an object has a range of a stream, where the plan says.
func (c *coverage) has(group uint32, name stream.Name, s stream.Span) bool {
	index := c.objects[coldobject.Of(group, s.Cold.Object).Key()]
	if index == nil {
		return false
	}
	for at := s.From; at < s.To; {
		offset := s.Cold.Offset + at - s.From
		e, ok := index.Find(name, offset)
		if !ok || e.From+offset-e.Offset != at {
			return false
		}
		at = e.To
	}
	return true
}
