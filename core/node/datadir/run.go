package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"ursula/core/base/feature"
	"ursula/core/storage/vfs"
)

// runFile tells a start whether the directory is as the last process left it. It is empty from a
// suspect start until ClearSuspicion.
const runFile = "run.json"

// run is the content of runFile. Each write creates a new file, so a copy names another file than
// the one that holds it, even after it was copied back over the original.
type run struct {
	File      string `json:"file"`      // vfs.FS.Identify of runFile
	Directory string `json:"directory"` // differs in a copy by hard links
	Mount     string `json:"mount"`     // vfs.FS.Mount
	Stopped   bool   `json:"stopped"`
	// Segments lists the journal after a stop.
	Segments []string `json:"segments,omitempty"`
	// Ends has, until the stop, offsets that the journal's frames have reached, by segment.
	Ends map[uint64]int64 `json:"ends,omitempty"`
}

// Suspicion returns why the directory may lack data that an earlier process has acknowledged, or
// "". It does not block.
func (d *Directory) Suspicion() string {
	if why := d.suspicion.Load(); why != nil {
		return *why
	}
	return ""
}

// inspectRun sets the Suspicion that follows from runFile. It changes no file.
func (d *Directory) inspectRun() (err error) {
	id := d.Identity()
	if !id.Engine.Durable() {
		return nil
	}
	if d.mount, err = d.files.Mount(d.dir); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if !id.Begun {
		return nil
	}
	why, err := d.findSuspicion()
	d.suspicion.Store(&why)
	return err
}

func (d *Directory) findSuspicion() (why string, _ error) {
	name := path.Join(d.dir, runFile)
	content, err := vfs.ReadFile(d.files, name, maxSmallFile)
	var last run
	switch {
	case errors.Is(err, fs.ErrNotExist) && d.FeatureVersion() < feature.Renewal:
		return "", nil
	case errors.Is(err, fs.ErrNotExist):
		return runFile + " is missing", nil
	case err != nil:
		return "", fmt.Errorf("read %s: %w", runFile, err)
	case json.Unmarshal(content, &last) != nil:
		return "the last run ended in a power cut, or before it had recovered from a suspect start", nil
	}
	d.lastEnds = last.Ends
	now, err := d.describe(name, true)
	switch {
	case err != nil:
		return "", fmt.Errorf("data directory: %w", err)
	case last.File != now.File || last.Directory != now.Directory:
		return "the data directory is a copy", nil
	case slices.ContainsFunc(last.Segments, func(segment string) bool { return !slices.Contains(now.Segments, segment) }):
		return "a segment of the journal is missing", nil
	case last.Stopped:
		return "", nil
	case now.File == "" || now.Mount == "":
		return "the node did not stop cleanly, and its file system cannot tell that from a snapshot", nil
	case last.Mount != now.Mount:
		return "the node did not stop cleanly, and the machine has rebooted or the volume was mounted again", nil
	}
	return "", nil
}

// describe returns the content for the named file.
func (d *Directory) describe(name string, stopped bool) (r run, err error) {
	r = run{Mount: d.mount, Stopped: stopped}
	if !stopped {
		r.Ends = d.ends
	}
	if r.File, err = d.files.Identify(name); err != nil {
		return r, err
	}
	if r.Directory, err = d.files.Identify(d.dir); err != nil || !stopped {
		return r, err
	}
	names, err := d.files.List(JournalPath(d.dir))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	r.Segments = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".seg") })
	return r, err
}

// Reached returns an offset that the frames of a segment had reached in the last run, or 0.
func (d *Directory) Reached(segment uint64) int64 { return d.lastEnds[segment] }

// Suspect durably records a reason for suspicion that the caller has found. It works on a full
// disk.
func (d *Directory) Suspect(why string) error {
	d.recording.Lock()
	defer d.recording.Unlock()
	if d.Suspicion() == "" {
		d.suspicion.Store(&why)
	}
	return d.record(false)
}

// BeginRun durably records that a process uses the directory, until Close.
func (d *Directory) BeginRun() error {
	d.recording.Lock()
	defer d.recording.Unlock()
	if d.running || !d.Identity().Engine.Durable() {
		return nil
	}
	d.running = true
	return d.record(false)
}

// ClearSuspicion records that nothing in the directory is suspect any more.
func (d *Directory) ClearSuspicion() error {
	d.recording.Lock()
	defer d.recording.Unlock()
	d.suspicion.Store(nil)
	return d.record(false)
}

// RefreshRun replaces runFile, and records where the journal ends. So the next start recognizes an
// earlier copy of this run, or lost frames, even if the process is killed. RefreshRun does not
// sync, because a power cut makes that start suspect anyway.
func (d *Directory) RefreshRun(ends map[uint64]int64) error {
	d.recording.Lock()
	defer d.recording.Unlock()
	d.ends = ends
	if d.Suspicion() != "" {
		return nil
	}
	name := path.Join(d.dir, runFile)
	if err := d.writeRun(name+".tmp", false, false); err != nil {
		return err
	}
	return d.files.Rename(name+".tmp", name)
}

// endRun records a clean stop, if BeginRun was called.
func (d *Directory) endRun() error {
	d.recording.Lock()
	defer d.recording.Unlock()
	if !d.running {
		return nil
	}
	d.running = false
	return d.record(true)
}

// record durably replaces runFile. On a full disk it may leave the file empty or absent, which
// makes the next start suspect.
func (d *Directory) record(stopped bool) error {
	name := path.Join(d.dir, runFile)
	err := d.writeRun(name+".tmp", stopped, true)
	if err == nil {
		err = vfs.Publish(d.files, name+".tmp", name)
	}
	if errors.Is(err, syscall.ENOSPC) {
		err = d.recordInPlace(name, stopped)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", runFile, err)
	}
	return nil
}

// recordInPlace uses the space of the old file for the new one.
func (d *Directory) recordInPlace(name string, stopped bool) error {
	_ = d.files.Remove(name + ".tmp") // only for its space
	if err := d.files.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := d.writeRun(name, stopped, true); err != nil && !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return d.files.SyncDir(d.dir)
}

// writeRun creates a file that describes itself, or an empty one while the directory is suspect.
func (d *Directory) writeRun(name string, stopped, sync bool) (err error) {
	f, err := d.files.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if d.Suspicion() == "" {
		r, err := d.describe(name, stopped)
		if err != nil {
			return err
		}
		content, err := json.Marshal(r)
		if err != nil {
			return err
		}
		if _, err := f.WriteAt(append(content, '\n'), 0); err != nil {
			return err
		}
	}
	if sync {
		return f.Sync()
	}
	return nil
}
