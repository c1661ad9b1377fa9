package stream

// StatBatch is Machine.Stat for many streams at one instant. Machine.BeginStats answers from the
// cache, and Finish reads the other entries from the index, without blocking the machine. Unlike a
// Fetch, it adds nothing to the cache, and no spill can discard its work.
type StatBatch struct {
	now     int64
	stats   map[Name]StatResult
	missing *Fetch
	failed  error
}

// StatResult holds the results of Machine.Stat.
type StatResult struct {
	Info Info
	Err  error
}

// BeginStats begins a StatBatch. It does not read the index. The caller must call Finish.
func (m *Machine) BeginStats(names []Name, now int64) *StatBatch {
	b := &StatBatch{now: now, stats: make(map[Name]StatResult, len(names))}
	for _, name := range names {
		if _, cached := tree(&m.streams.cache).Get(name); cached || m.streams.disk == nil {
			info, err := m.Stat(name, now)
			b.stats[name] = StatResult{info, err}
		} else if err := m.CheckName(name); err != nil {
			b.stats[name] = StatResult{Err: err}
		} else {
			b.missing = m.orNewFetch(b.missing)
			b.missing.bare = append(b.missing.bare, name)
		}
	}
	b.failed = m.Err()
	return b
}

// Finish returns the result for each name. It may run concurrently with any method of the machine.
// The error wraps ErrIndex.
func (b *StatBatch) Finish() (map[Name]StatResult, error) {
	if err := b.missing.Read(); err != nil {
		return nil, err
	}
	if b.missing == nil {
		return b.stats, b.failed
	}
	for _, s := range b.missing.found {
		result := StatResult{Err: ErrNotFound}
		if !s.absent {
			result.Info, result.Err = s.stat(b.now)
		}
		b.stats[s.name] = result
	}
	return b.stats, b.failed
}
