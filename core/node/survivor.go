package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"ursula/core/replication/raftgroup"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Survivor is the data directory of a stopped node, opened for recovery. Nothing in it is changed,
// and no node can start on it until Close.
type Survivor struct {
	Dir      string
	Identity Identity

	files vfs.FS
	lock  io.Closer // nil if the directory cannot be locked, and so not be used by a node either
}

// OpenSurvivor locks a data directory. The error wraps ErrInUse while a node runs on it.
func OpenSurvivor(files vfs.FS, dir string) (*Survivor, error) {
	if err := checkMigrated(files, dir); err != nil {
		return nil, err
	}
	id, err := readIdentity(files, dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s is not a data directory: it has no %s", dir, identityFile)
	case err != nil:
		return nil, err
	case !id.Engine.Durable():
		return nil, fmt.Errorf("%s has no streams: the engine %s keeps them in memory", dir, id.Engine)
	case !id.Begun:
		return nil, fmt.Errorf("%s has no streams: its node has never served", dir)
	}
	if err := checkSeeded(files, dir); err != nil {
		return nil, err
	}
	s := &Survivor{Dir: dir, Identity: id, files: files}
	if _, err := files.Stat(path.Join(dir, lockFile)); errors.Is(err, fs.ErrNotExist) {
		return s, nil // Lock would create the file
	}
	switch s.lock, err = files.Lock(path.Join(dir, lockFile)); {
	case errors.Is(err, vfs.ErrLocked):
		return nil, fmt.Errorf("%w: %s: stop its node first", ErrInUse, dir)
	case err != nil && !errors.Is(err, syscall.EROFS):
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return s, nil
}

// Close unlocks the directory.
func (s *Survivor) Close() error {
	if s.lock == nil {
		return nil
	}
	return s.lock.Close()
}

// Replicas replays the groups of the directory, and returns their states by number. damage lists
// what could not be read: a group is then missing, or older than it was.
func (s *Survivor) Replicas() (replicas map[uint32]*raftgroup.Replayed, damage []error, err error) {
	logs, err := raftlog.OpenReadOnly(s.files, path.Join(s.Dir, journalDir))
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", s.Dir, err)
	}
	defer logs.Close()
	if logs.Damage != nil {
		damage = append(damage, logs.Damage)
	}
	folders, err := s.files.List(path.Join(s.Dir, groupsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	replicas = make(map[uint32]*raftgroup.Replayed)
	children := make(map[uint32]*stream.Half) // a child's number is greater than its parent's
	for group := range uint32(stream.MaxGroups) {
		name := groupFolder(group)
		stored, first := slices.Contains(folders, name), children[group]
		if !stored && first == nil && int(group) >= s.Identity.Groups {
			continue
		}
		var share slot.Share
		if int(group) < s.Identity.Groups {
			share = slot.First(uint32(s.Identity.Groups), group)
		}
		snapshots := raftgroup.NewSnapshots(raftsnap.OpenReadOnly(s.files, path.Join(s.Dir, groupsDir, name)))
		r, err := raftgroup.Replay(group, share, first, logs.Log(group), snapshots)
		if err != nil && !errors.Is(err, raftgroup.ErrNoState) {
			damage = append(damage, fmt.Errorf("%s: group %d: %w", s.Dir, group, err))
		}
		if r == nil {
			continue
		}
		replicas[group] = r
		for _, child := range r.Children {
			children[child.Group] = child
		}
	}
	return replicas, damage, nil
}

func groupFolder(group uint32) string { return fmt.Sprintf("%05d", group) }
