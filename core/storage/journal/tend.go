package journal

// tend does the work that appenders should not wait for: it trims closed segments to
// their seals, removes segments without live records, and keeps a spare ready for every
// writer.
func (j *Journal) tend() {
	defer close(j.stopped)
	for {
		select {
		case <-j.stop:
			j.reclaim()
			return
		case <-j.work:
		}
		freed := j.reclaim()
		for _, w := range j.writers {
			if freed {
				w.lookAgain()
			}
			w.prepareSpare()
		}
	}
}

func (j *Journal) stopping() bool {
	select {
	case <-j.stop:
		return true
	default:
		return false
	}
}

// poke wakes tend. It never waits.
func (j *Journal) poke() {
	select {
	case j.work <- struct{}{}:
	default:
	}
}

// reclaim frees disk space, and so runs before spares take it. It reports whether it freed
// any.
func (j *Journal) reclaim() bool {
	j.registry.reclaiming.Lock()
	defer j.registry.reclaiming.Unlock()
	removed := j.forEach(j.registry.nextRemovable, j.remove)
	trimmed := j.forEach(j.registry.nextUntrimmed, j.trim)
	return removed || trimmed
}

// forEach calls do with one segment after the other until next has none or the disk fails.
// It reports whether there was one.
func (j *Journal) forEach(next func() *segment, do func(*segment) error) (any bool) {
	for ; j.failed() == nil; any = true {
		s := next()
		if s == nil {
			return any
		}
		if err := do(s); err != nil {
			j.fail(err)
		}
	}
	return any
}

// remove syncs the directory each time, so that a crash cannot change the order of
// removals.
func (j *Journal) remove(s *segment) error {
	defer j.registry.forget(s)
	if err := j.fs.Remove(s.name); err != nil {
		return err
	}
	return j.fs.SyncDir(j.options.Dir)
}

func (j *Journal) trim(s *segment) error {
	f, err := j.fs.OpenReadWrite(s.name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(s.end); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	j.registry.resized(s, s.end)
	return nil
}
