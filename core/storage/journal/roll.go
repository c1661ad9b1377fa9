package journal

// Roll closes the segments that take records now, and continues in new ones. A closed segment is removed once its records are
// released. It returns the errors of Append.
func (j *Journal) Roll() error {
	for _, w := range j.writers {
		b := &batch{rolls: true, wake: make(chan bool, 1)}
		leads, err := w.enqueue(b)
		if err != nil {
			return err
		}
		if leads || <-b.wake {
			w.lead()
		}
		if b.err != nil {
			return b.err
		}
	}
	return nil
}

// roll goes on to the spare segment, unless the current one is empty.
func (w *Writer) roll() error {
	if w.offset == headerSize {
		return nil
	}
	return w.advance(1)
}

// Reclaim returns once the files of all segments that can be removed now are gone. It must not run during Close.
func (j *Journal) Reclaim() error {
	if j.reclaim() {
		for _, w := range j.writers {
			w.lookAgain()
		}
	}
	return j.failed()
}
