// Package datadir replaces the contents of a node's data directory without deleting the old ones.
//
// The directory is usually a mount point, so it cannot be renamed. Instead, its entries are moved
// one by one into a subdirectory. A small file in the directory, the Journal, records the progress.
// (It is unrelated to the node's Raft journal.) No node may be started while the Journal file
// exists. Every operation can be repeated after a crash.
//
// The package does not know what the entries mean, or how a new directory is built.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"ursula/core/storage/vfs"
)

// Names in the data directory.
const (
	// previousDir holds old contents of the data directory, one subdirectory per replacement.
	previousDir = "previous"
	scratchDir  = "recovering"    // holds the new contents while they are built
	journalFile = "recovery.json" // exists while the contents are being replaced
	lockFile    = "LOCK"          // held by a running node
)

const maxJournal = 64 << 10

// reserved reports whether a file or subdirectory must stay in place when the data directory's
// contents are replaced.
//
// The lock file and the files of this package stay because they hold no state of the node. The
// cache directory can stay because a node empties it at every start.
func reserved(name string) bool {
	return slices.Contains([]string{previousDir, scratchDir, journalFile, journalFile + ".tmp", lockFile, "cache"}, name)
}

// Stage says how far the replacement of a data directory's contents has progressed.
type Stage string

// The stages of replacing a data directory's contents. If the directory is only emptied, so that
// its node can join a recovered cluster, the only stage is Retiring. On the machine that runs the
// recovery, the stages are Building, Built and Installing, in that order.
const (
	Retiring Stage = "retiring" // the old contents are being set aside
	// Building means that the old contents are or will be set aside; the scratch directory is
	// incomplete.
	Building Stage = "building"
	Built    Stage = "built" // the scratch directory is complete
	// Installing means that the scratch directory's entries are being moved in; this cannot be
	// undone.
	Installing Stage = "installing"
)

// Journal records how far the replacement of a data directory's contents has progressed. The zero
// value means that no replacement is under way.
type Journal struct {
	Stage Stage  `json:"stage"`
	Aside string `json:"aside"` // name of the subdirectory with the old contents
	// Source describes what the new contents are recovered from, and Attempt is the id of the
	// recovery attempt. This package only stores them for its caller.
	Source  string `json:"source,omitempty"`
	Attempt string `json:"attempt,omitempty"`
	// Cluster is the id of the cluster that the old contents of the data directory belong to. Disk
	// is the data directory id of the new contents, or "" until they have been built.
	Cluster string `json:"cluster,omitempty"`
	Disk    string `json:"disk,omitempty"`
}

// Dir is a data directory.
type Dir struct {
	FS   vfs.FS // must be backed by the operating system's files
	Path string
}

// Scratch returns the path of the subdirectory in which a recovery builds the new contents of the
// data directory.
func (d Dir) Scratch() string { return filepath.Join(d.Path, scratchDir) }

// Aside returns the path of the subdirectory into which the data directory's old contents are
// moved.
func (d Dir) Aside(j Journal) string { return filepath.Join(d.Path, previousDir, j.Aside) }

// FreeName returns an unused name for the subdirectory that receives the old contents
// (Journal.Aside). It tries stem, stem-2, stem-3 and so on, until it finds a subdirectory that is
// missing or empty.
func (d Dir) FreeName(stem string) (string, error) {
	for n, name := 2, stem; ; n, name = n+1, fmt.Sprintf("%s-%d", stem, n) {
		if entries, err := d.list(d.Aside(Journal{Aside: name})); err != nil || len(entries) == 0 {
			return name, err
		}
	}
}

// Journal returns the journal of the replacement in progress, or the zero value if there is none.
func (d Dir) Journal() (j Journal, err error) {
	name := filepath.Join(d.Path, journalFile)
	text, err := vfs.ReadFile(d.FS, name, maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &j)
	}
	if err == nil && (j.Aside != filepath.Base(j.Aside) || !filepath.IsLocal(j.Aside) ||
		!slices.Contains([]Stage{Retiring, Building, Built, Installing}, j.Stage)) {
		err = errors.New("it has no valid stage and directory")
	}
	if err != nil {
		return Journal{}, fmt.Errorf("read %s: %w", name, err)
	}
	return j, nil
}

// Save durably records the progress of a replacement.
func (d Dir) Save(j Journal) error {
	text, err := json.MarshalIndent(j, "", "  ")
	if err != nil {
		return err
	}
	if err := vfs.MakeDir(d.FS, d.Path); err != nil {
		return err
	}
	return vfs.ReplaceFile(d.FS, filepath.Join(d.Path, journalFile), append(text, '\n'))
}

// Finish ends a replacement by deleting its Journal file.
func (d Dir) Finish() error {
	if err := d.FS.Remove(filepath.Join(d.Path, journalFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.FS.SyncDir(d.Path)
}

// SetAside moves the data directory's contents into the subdirectory d.Aside(j). The caller must
// first record j with Save. SetAside fails if a node is running on the directory.
func (d Dir) SetAside(j Journal) error {
	lock, err := d.FS.Lock(filepath.Join(d.Path, lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("a process still uses %s: the command in the agent's --service must support \"stop\"", d.Path)
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := vfs.MakeDir(d.FS, d.Aside(j)); err != nil {
		return err
	}
	return d.move(d.Path, d.Aside(j))
}

// Undo moves the old contents back and deletes the scratch directory and the Journal file. Call it
// only in the stages Building and Built.
func (d Dir) Undo(j Journal) error {
	if j.Stage == Built {
		// Leave this stage first. Otherwise, after a crash, a half-deleted scratch directory would
		// count as complete.
		j.Stage = Building
		if err := d.Save(j); err != nil {
			return err
		}
	}
	if err := d.move(d.Aside(j), d.Path); err != nil {
		return err
	}
	if err := os.RemoveAll(d.Scratch()); err != nil {
		return err
	}
	_ = d.FS.Remove(d.Aside(j)) // a leftover empty directory is harmless
	return d.Finish()
}

// Install moves the contents of the scratch directory into the data directory. Call it only in the
// stage Installing.
func (d Dir) Install() error {
	if err := d.move(d.Scratch(), d.Path); err != nil {
		return err
	}
	return os.RemoveAll(d.Scratch())
}

// move renames the entries of one directory into another one, and overwrites nothing.
func (d Dir) move(from, to string) error {
	names, err := d.list(from)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return d.FS.SyncDir(to) // a killed process may have moved everything
	}
	taken, err := d.list(to)
	if err != nil {
		return err
	}
	for _, name := range slices.DeleteFunc(names, reserved) {
		if slices.Contains(taken, name) {
			return fmt.Errorf("both %s and %s contain %s: move one of the two away", from, to, name)
		}
		if err := d.FS.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return errors.Join(d.FS.SyncDir(to), d.FS.SyncDir(from))
}

// list returns the names of a directory's entries. It treats a missing directory as empty.
func (d Dir) list(dir string) ([]string, error) {
	names, err := d.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}
