package index

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"

	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// copyBytes is how much Copy reads and writes at a time.
const copyBytes = 256 << 10

var errChangedOnDisk = errors.New("the file differs from what was written")

// Copy adds a durable copy of a table that another Store of this process has written. It copies the
// file without decoding it, and is not paced. Like Write, it gives the caller a reference.
func (s *Store) Copy(original stream.Table) (stream.Table, error) {
	from, ok := original.(*table)
	if !ok || from.checksum == nil {
		return nil, errors.New("copy a table of the index: this process has not written it")
	}
	if err := from.Err(); err != nil {
		return nil, err
	}
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	t := s.register(s.newTable(rand.Uint64(), from.size), true)
	defer t.opened.Done()
	if err := s.copyFile(t, from); err != nil {
		_ = s.o.FS.Remove(s.path(t.id)) // or else Sweep does
		t.Release()
		return nil, fmt.Errorf("copy a table of the index: %w", err)
	}
	return t, nil
}

func (s *Store) copyFile(t, from *table) error {
	if err := s.o.FS.MkdirAll(s.o.Dir); err != nil {
		return err
	}
	f, err := s.o.FS.Create(s.path(t.id))
	if err != nil {
		return err
	}
	if err = from.writeTo(f); err == nil {
		err = errors.Join(f.Sync(), s.o.FS.SyncDir(s.o.Dir), s.syncParent())
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return s.attach(t, f)
}

// writeTo verifies the bytes, because nothing else reads them before the original is gone.
func (t *table) writeTo(f vfs.File) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	content := io.TeeReader(io.NewSectionReader(t.content.file, 0, t.size), sum)
	n, err := io.CopyBuffer(io.NewOffsetWriter(f, 0), content, make([]byte, min(copyBytes, t.size)))
	if err == nil && (n != t.size || sum.Sum32() != *t.checksum) {
		return t.Fail(errChangedOnDisk)
	}
	return err
}
