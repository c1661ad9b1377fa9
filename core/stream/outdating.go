package stream

// Outdating decides whether a command makes a stream's entry in the last checkpoint misleading for
// readers of the object store, who must then ask a node. That holds for:
//   - a client's trim;
//   - the first automatic trim and the first fold, after which readers know that the stream's start
//     moves (store.ReadRequest.StartMayMove). Announcing each one of a busy stream would send all
//     of its readers to the nodes;
//   - each trim, fold and stream snapshot of a closed stream, whose entry looks final.
type Outdating struct {
	possible bool
	first    uint64 // the stream's first readable byte before the command
}

// Outdating must be called just before c is applied.
func (m *Machine) Outdating(c *Command) Outdating {
	if c.Op != OpTrim && c.Op != OpFold && c.Op != OpPublish {
		return Outdating{}
	}
	s, ok := m.streams.cached(c.Name)
	if !ok { // rarely in the index, because a replica fetches the entry first
		return Outdating{possible: true}
	}
	extra := s.readExtra()
	trims := c.Op == OpTrim && (!c.Automatic || extra.first.Position == 0)
	return Outdating{s.closed || trims || c.Op == OpFold && !extra.fold.HasContent(), extra.first.Position}
}

// AppendEvent appends an Event with Outdated set, if the command with the result r needs one.
func (o Outdating) AppendEvent(events []Event, c *Command, r *Result) []Event {
	if !o.possible || r.Err != nil || c.Op == OpTrim && c.Automatic && r.Next.Position <= o.first {
		return events
	}
	return append(events, Event{Name: c.Name, ID: c.ID, Outdated: true})
}
