// Package migrate converts a data directory of release 0.1 to today's formats.
//
// It is the only package that knows batch 1, snapshot 1, cold object 1 and subscription link 1,
// and the rules by which that release applied its log.
//
// Invariants:
//   - Each log entry keeps its index and term, and its translation depends only on the entries
//     before it. So the members of a cluster migrate without talking to each other, their replicas
//     stay equal, and Raft still decides which entries are committed.
//   - Until Options.Commit is called, 0.1 can open the directory. Afterwards a crash at any
//     point leaves work that Finish completes.
//
// The package does not know nodes or clusters. The caller holds the directory's lock.
// DESIGN.md has the steps and the reasons.
package migrate

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"path"
	"slices"
	"strings"

	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// Names in the data directory.
const (
	journalDir = "journal"
	groupsDir  = "groups"
	coldDir    = "cold"
	phaseFile  = "MIGRATING"
)

// Contents of phaseFile.
const (
	phaseStaged  = "staged\n"  // the new journal and snapshots are complete, under staged names
	phaseCleared = "cleared\n" // the old journal and snapshots are removed
)

// Options name a data directory. All fields are required.
type Options struct {
	FS     vfs.FS
	Dir    string
	Logger *slog.Logger
	// Commit durably marks the directory, so that no earlier release opens it. From then on
	// the caller must call Finish at each start, and never Start.
	Commit func() error
}

// Start migrates the directory if 0.1 wrote it, and changes nothing otherwise.
func Start(o Options) error {
	if old, err := isOld(o.FS, o.Dir); err != nil || !old {
		return err
	}
	o.Logger.Info("migrating the data directory of release 0.1", "dir", o.Dir)
	if err := stage(&o); err != nil {
		return errors.Join(fmt.Errorf("migrate %s, which release 0.1 can still open: %w", o.Dir, err), discardStaged(&o))
	}
	if err := o.Commit(); err != nil {
		return fmt.Errorf("migrate %s: %w", o.Dir, err)
	}
	return Finish(o)
}

// Finish completes a committed migration. It changes nothing if none is under way.
func Finish(o Options) error {
	phase, err := vfs.ReadFile(o.FS, path.Join(o.Dir, phaseFile), 64)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = finish(&o, string(phase))
	}
	if err != nil {
		return fmt.Errorf("migrate %s (the next start resumes): %w", o.Dir, err)
	}
	o.Logger.Info("the data directory is migrated", "dir", o.Dir)
	return nil
}

// Pending reports whether the directory needs Start or Finish before today's code may read it. It
// only reads.
func Pending(files vfs.FS, dir string) (bool, error) {
	if _, err := files.Stat(path.Join(dir, phaseFile)); !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	return isOld(files, dir)
}

// stage writes the new journal and snapshots beside the old ones.
func stage(o *Options) error {
	if err := discardStaged(o); err != nil {
		return err
	}
	if err := stageGroups(o); err != nil {
		return err
	}
	return setPhase(o, phaseStaged)
}

func finish(o *Options, phase string) error {
	// A process that was killed may have renamed the caller's mark, or the phase, without a sync.
	if err := o.FS.SyncDir(o.Dir); err != nil {
		return err
	}
	switch phase {
	case phaseStaged:
		if err := removeOld(o); err != nil {
			return err
		}
		if err := setPhase(o, phaseCleared); err != nil {
			return err
		}
	case phaseCleared:
	default:
		return fmt.Errorf("%s is damaged: it contains %q", phaseFile, phase)
	}
	for _, step := range []func(*Options) error{publishStaged, convertObjects} {
		if err := step(o); err != nil {
			return err
		}
	}
	if err := o.FS.Remove(path.Join(o.Dir, phaseFile)); err != nil {
		return err
	}
	return o.FS.SyncDir(o.Dir)
}

func setPhase(o *Options, phase string) error {
	return vfs.ReplaceFile(o.FS, path.Join(o.Dir, phaseFile), []byte(phase))
}

// isOld reports whether a snapshot, or the first command in the journal, has the version of 0.1.
// node.json does not tell: 0.2 writes the same version. It runs at every start, so it reads only
// a few bytes of each file and verifies no checksum. Damage shows when the files are opened.
func isOld(files vfs.FS, dir string) (bool, error) {
	groups, err := numberedDirs(files, path.Join(dir, groupsDir), "")
	if err != nil {
		return false, err
	}
	for _, group := range groups {
		if version, err := firstVersion(files, group, ".snap", snapshotVersionIn); err != nil || version == oldSnapshotVersion {
			return err == nil, err
		}
	}
	version, err := firstVersion(files, path.Join(dir, journalDir), ".seg", batchVersionIn)
	return version == oldBatchVersion, err
}

// firstVersion returns the first version that peek finds in the files with an extension, or 0.
func firstVersion(files vfs.FS, dir, ext string, peek func(*bufio.Reader) byte) (byte, error) {
	names, err := files.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for _, name := range names {
		if path.Ext(name) != ext {
			continue
		}
		f, err := files.Open(path.Join(dir, name))
		if err != nil {
			return 0, err
		}
		content := &stickyReader{from: io.NewSectionReader(f, 0, math.MaxInt64)}
		version := peek(bufio.NewReader(content))
		if err := errors.Join(content.err, f.Close()); err != nil || version != 0 {
			return version, err
		}
	}
	return 0, nil
}

// stickyReader keeps the error of a failed read, which must not pass for a file without a version.
type stickyReader struct {
	from io.Reader
	err  error
}

// Read implements io.Reader.
func (r *stickyReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// snapshotVersionIn reads a snapshot file up to the version of its content
// (docs/internals/formats/snapshot.md).
func snapshotVersionIn(r *bufio.Reader) byte {
	const header, sum, blockHeader, index = 16, 4, 8, 8
	head, err := r.Peek(header)
	if err != nil {
		return 0
	}
	// Peek reports the error.
	_, _ = r.Discard(header + int(binary.LittleEndian.Uint32(head[12:])) + sum + blockHeader + index)
	content, err := r.Peek(len(snapshotMagic) + 1)
	if err != nil || !bytes.HasPrefix(content, []byte(snapshotMagic)) {
		return 0
	}
	return content[len(snapshotMagic)]
}

// batchVersionIn reads a segment up to its first entry with commands
// (docs/internals/formats/journal.md).
func batchVersionIn(r *bufio.Reader) byte {
	const segmentHeader, frameHeader, recordHeader, entryHeader = 64, 32, 16, 32
	const kindEntry, kindMoved, typeCommand = 1, 2, 0
	_, _ = r.Discard(segmentHeader) // here and below, Peek reports the error
	for {
		frame, err := r.Peek(frameHeader)
		if err != nil || string(frame[:4]) != "URJF" {
			return 0
		}
		body := int(binary.LittleEndian.Uint32(frame[24:]))
		_, _ = r.Discard(frameHeader)
		for body > 0 {
			record, err := r.Peek(recordHeader)
			if err != nil {
				return 0
			}
			length, kind := int(binary.LittleEndian.Uint32(record[4:])), record[12]
			if (kind == kindEntry || kind == kindMoved) && length > entryHeader {
				record, err := r.Peek(recordHeader + entryHeader + 1)
				if err != nil {
					return 0
				}
				if entry := record[recordHeader:]; entry[24] == typeCommand && binary.LittleEndian.Uint32(entry[28:]) == 0 {
					return entry[entryHeader]
				}
			}
			size := (recordHeader + length + 7) &^ 7
			_, _ = r.Discard(size)
			body -= size
		}
	}
}

// convertMetadata returns today's value of a metadata entry. Only the links of subscriptions
// changed: version 2 adds the incarnation of the cursor (docs/internals/formats/subscription.md).
func convertMetadata(key string, value []byte) []byte {
	const oldSize, oldVersion, version = 18, 1, 2
	if !strings.HasPrefix(key, "link/") || len(value) != oldSize || value[0] != oldVersion {
		return value
	}
	var incarnation uint64
	if streamID := binary.BigEndian.Uint64(value[2:]); streamID != 0 {
		incarnation = stream.LegacyIncarnation
	}
	return binary.BigEndian.AppendUint64(slices.Concat([]byte{version}, value[1:]), incarnation)
}
