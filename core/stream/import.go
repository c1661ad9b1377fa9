package stream

// The commands OpImport and OpImportProducer come only from core/node/migrate. That package puts
// them into the log when it translates the log entries of release 0.1.

// nextIncarnation returns the incarnation for the stream that c creates. Normally it allocates a
// new one. But a stream that is imported from release 0.1 keeps its old id as its incarnation,
// because cold objects, forks and subscriptions refer to that id.
func (m *Machine) nextIncarnation(c *Command) uint64 {
	if c.Op == OpImport {
		m.lastStream = max(m.lastStream, MigratedFloor+uint64(m.Group()))
		return c.ID
	}
	m.lastStream += MaxGroups
	return m.lastStream
}

// importProducer applies OpImportProducer, which carries over a producer's state from release 0.1.
// It stores the epoch and sequence number in c.Producer without checking them. It takes the
// stream's current tail as the end of that producer's last append.
//
// In this command, c.Close does not mean that the stream is closed. It means that release 0.1
// evicted the producer to make space for another one. importProducer then removes the producer
// instead of storing it.
func (m *Machine) importProducer(c *Command) Result {
	s, ok := m.incarnation(c.Name, c.ID)
	if !ok || c.Producer.ID == "" {
		return Result{Err: ErrNotFound}
	}
	s = m.mutable(s)
	s.ensureWriters(c)
	known := s.producers.find(c.Producer.ID)
	// Remove the old state if the producer was evicted. Also remove it if c.Now is before the
	// producer's last use, because accept cannot move that time back.
	if known != nil && (c.Close || c.Now < known.used) {
		s.producers, known = s.producers.without(known.id), nil
	}
	if !c.Close {
		s.producers.accept(known, c.Producer, s.tail, c.Now, nil)
	}
	return Result{}
}

func (t *producers) without(id string) (rest producers) {
	t.each(func(p *producer) {
		if p.id != id {
			rest.accept(nil, p.tuple(), p.next, p.used, p.ranges)
		}
	})
	return rest
}
