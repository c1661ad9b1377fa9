package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"ursula/core/replication/raftgroup"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// seedingFile is in a data directory while Seed fills it.
const seedingFile = "INCOMPLETE"

// Seed makes a new data directory of a standalone node that begins with the states of its groups, by number. Options.Groups
// says how many of them the store began with. The first leader of each group has a later term than the given one. After an
// error, or a crash, and before FinishSeed, no node opens the directory.
func Seed(ctx context.Context, o Options, groups []*stream.Machine, term uint64) (err error) {
	o.Engine, o.CheckpointEvery = RaftWAL, 0
	open := o.Objects
	o.Objects = func() (Objects, error) {
		objects, err := open()
		return untouched{objects}, err
	}
	if o.Directory, err = claimAlone(&o, true); err != nil {
		return err
	}
	n, err := Open(ctx, o)
	if err != nil {
		return err
	}
	for i, m := range groups {
		if err := n.install(ctx, uint32(i), m); err != nil {
			return errors.Join(fmt.Errorf("group %d: %w", i, err), n.Close())
		}
	}
	if err := n.Close(); err != nil {
		return err
	}
	return setTerms(&n.options, len(groups), term)
}

// FinishSeed lets nodes open a directory that Seed has filled.
func FinishSeed(files vfs.FS, dir string) error {
	return errors.Join(files.Remove(path.Join(dir, seedingFile)), files.SyncDir(dir))
}

// UnfinishedSeed reports whether a directory was left by a Seed without FinishSeed. No node has
// ever served from it.
func UnfinishedSeed(files vfs.FS, dir string) bool {
	_, err := files.Stat(path.Join(dir, seedingFile))
	return err == nil
}

// DiscardSeed empties a directory if UnfinishedSeed is true of it. The marker goes last.
func DiscardSeed(files vfs.FS, dir string) error {
	if !UnfinishedSeed(files, dir) {
		return nil
	}
	lock, err := files.Lock(path.Join(dir, lockFile))
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrInUse, dir, err)
	}
	defer lock.Close()
	if err := removeContent(files, dir, seedingFile); err != nil {
		return err
	}
	if err := files.SyncDir(dir); err != nil {
		return err
	}
	return FinishSeed(files, dir)
}

// removeContent removes everything in a directory but one name.
func removeContent(files vfs.FS, dir, keep string) error {
	names, err := files.List(dir)
	for _, name := range names {
		inner := path.Join(dir, name)
		if name == keep || files.Remove(inner) == nil {
			continue
		}
		if err := errors.Join(removeContent(files, inner, ""), files.Remove(inner)); err != nil {
			return err
		}
	}
	return err
}

// install replaces the state of a group, which may be one that the node did not begin with.
func (n *Node) install(ctx context.Context, group uint32, m *stream.Machine) error {
	if err := n.OpenReplica(group); err != nil {
		return err
	}
	return n.replica(group).local.Install(ctx, m)
}

// setTerms lets the groups of a closed node know of a term.
func setTerms(o *Options, groups int, term uint64) error {
	logs, err := raftlog.Open(journal.Options{
		FS: o.FS, Dir: path.Join(o.Dir, journalDir), Shards: o.Shards, SegmentBytes: o.SegmentBytes, OnFatal: o.OnFatal,
	})
	if err != nil {
		return err
	}
	for i := range groups {
		if err := raftgroup.SetTerm(logs.Log(uint32(i)), term); err != nil {
			return errors.Join(fmt.Errorf("group %d: set term: %w", i, err), logs.Close())
		}
	}
	return logs.Close()
}

// checkSeeded refuses a directory that Seed did not finish.
func checkSeeded(files vfs.FS, dir string) error {
	if _, err := files.Stat(path.Join(dir, seedingFile)); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(fmt.Errorf("%w: a restore into %s was interrupted: repeat the command", ErrDamaged, dir), err)
	}
	return nil
}
