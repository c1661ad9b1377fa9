package journal

import (
	"errors"
	"fmt"
	"io"

	"ursula/core/storage/vfs"
)

// OpenReadOnly replays a journal without changing its directory. The journal has no
// writers: only ReadAt and Close may be called. The caller keeps other processes out.
//
// Replay stops at the first damage. The error is then a *CorruptionError, and the journal is
// returned with it, so that the records before the damage can be read.
func OpenReadOnly(files vfs.FS, dir string, replay Replay) (*Journal, error) {
	names, err := files.List(dir)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := newJournal(Options{FS: files, Dir: dir}, io.NopCloser(nil))
	r := &recovery{journal: j, replay: replay, last: make(map[lineage]*opened)}
	for _, name := range names {
		number, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		err := r.read(number)
		if _, damaged := errors.AsType[*CorruptionError](err); damaged {
			return j, err
		}
		if err != nil {
			return nil, errors.Join(err, j.closeFiles())
		}
	}
	return j, nil
}
