package journal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"ursula/core/base/formats"
	"ursula/core/storage/vfs"
)

func isCorruption(err error) bool {
	_, ok := errors.AsType[*CorruptionError](err)
	return ok
}

// OpenIntact is OpenReadOnly for a damaged journal. It replays every intact frame, so any records
// may be missing between two others. Only a segment's salt distinguishes frames from payloads that
// look like them, so one that has lost both its header and its seal is skipped.
func OpenIntact(files vfs.FS, dir string, replay Replay) (*Journal, error) {
	names, err := files.List(dir)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := newJournal(Options{FS: files, Dir: dir}, io.NopCloser(nil))
	r := &recovery{journal: j, replay: replay}
	for _, name := range names {
		if number, ok := parseSegmentName(name); ok {
			if err := r.readIntact(filepath.Join(dir, name), number); err != nil && !isCorruption(err) {
				return nil, errors.Join(err, j.closeFiles())
			}
		}
	}
	return j, nil
}

// saltOfSeal returns the salt of a segment that was trimmed to its seal. No payload can be the last
// bytes of a file, because a segment always has room for the seal.
func saltOfSeal(data []byte) (uint64, error) {
	if len(data) < headerSize+sealSize {
		return 0, errBounds
	}
	last := data[len(data)-sealSize:]
	salt := le.Uint64(last[8:])
	if f, err := decodeFrame(last, salt); err != nil || !f.seal {
		return 0, errMagic
	}
	return salt, nil
}

func (r *recovery) readIntact(name string, number uint64) error {
	data, err := r.load(name)
	if err != nil {
		return err
	}
	h, err := decodeHeader(data)
	if errors.Is(err, formats.ErrNewer) {
		return fmt.Errorf("journal segment %s: %w", name, err)
	}
	if err == errMagic || err == errChecksum {
		h.number = number
		h.salt, err = saltOfSeal(data)
	}
	if err != nil || h.number != number {
		return nil
	}
	in := &segment{name: name, size: int64(len(data)), closed: true, end: int64(len(data))}
	in.header = h
	r.journal.registry.add(in)
	for s := (scan{header: h, end: headerSize}); ; {
		skipped, found := findFrame(data[s.end:], h.salt)
		if !found {
			return nil
		}
		s.end += skipped
		f, _ := decodeFrame(data[s.end:], h.salt)
		if err := s.visitRecords(name, f, func(rec Record, p Position) error { return r.deliver(in, rec, p) }); err != nil || f.seal {
			return err
		}
		s.end += f.size()
	}
}
