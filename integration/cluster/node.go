package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// Node is one process of a cluster. It adds disk, clock and network faults to harness.Server.
type Node struct {
	*harness.Server
	ID int

	t       testing.TB
	network *Network // nil for a standalone node or an edge

	disk      string // the directory above the data, and the mount if there is one
	args      []string
	paused    bool
	ballast   bool
	full      bool // the disk has been full since the last start
	ended     bool // the process was stopped by the test, or is expected to exit
	delegated bool // another goroutine manages the process
}

// SetDelegated sets whether another goroutine stops and starts the process. Cluster.Died then skips
// the node, and that goroutine must detect unexpected exits, for example with AwaitReady.
func (n *Node) SetDelegated(delegated bool) { n.delegated = delegated }

// Pause stops the process: its connections stay open and silent.
func (n *Node) Pause() {
	n.Server.Pause()
	n.paused = true
}

// Resume continues a paused process. If that had failed to start on a full disk that now has free
// space, it is restarted.
func (n *Node) Resume() {
	n.Server.Resume()
	n.paused = false
	if !n.ended && !n.ballast && n.failedOnFullDisk() {
		n.Relaunch()
	}
}

// Kill ends the process at once, also a paused one.
func (n *Node) Kill() {
	n.ended, n.paused = true, false
	if n.network != nil {
		n.network.Leave(n.ID)
	}
	n.Server.Kill()
}

// Terminate sends SIGTERM and returns at once.
func (n *Node) Terminate() {
	n.ended = true
	n.Server.Terminate()
}

// Relaunch starts a new process without waiting for it. The previous one must have exited.
func (n *Node) Relaunch() {
	if err := n.enter(); err != nil {
		n.t.Fatalf("node %d: %v", n.ID, err)
	}
	n.Server.Relaunch()
}

// Revive kills the node if it is running, restarts it, and waits until it is ready. It may be
// called outside the test's goroutine.
func (n *Node) Revive(ctx context.Context) error {
	n.Kill()
	if err := n.enter(); err != nil {
		return err
	}
	return n.Server.Revive(ctx)
}

// enter prepares for the node's next process.
func (n *Node) enter() error {
	n.ended, n.full = false, n.ballast
	if n.network == nil {
		return nil
	}
	return n.network.Enter(n.ID)
}

// Restart is Relaunch, then AwaitReady.
func (n *Node) Restart() {
	n.Relaunch()
	n.AwaitReady()
}

// RelaunchRefused is Relaunch for a node that is expected to refuse to start.
func (n *Node) RelaunchRefused() {
	n.Relaunch()
	n.ended = true
}

// AwaitReady waits until the node is ready. Like a supervisor, it restarts a process that fails on
// a full disk that was just freed.
func (n *Node) AwaitReady() {
	n.t.Helper()
	if err := n.UntilReady(n.t.Context()); errors.Is(err, harness.ErrExited) && n.failedOnFullDisk() && !n.ballast {
		n.Relaunch()
	}
	n.Server.AwaitReady()
}

// Skew sets the node's clock offset from its next start on. Zero removes the offset.
func (n *Node) Skew(offset time.Duration) {
	args := n.args
	if offset != 0 {
		args = append(slices.Clone(args), "--clock-offset", offset.String())
	}
	n.WithArgs(args...)
}

// RecoverDisk frees the disk. Like a supervisor, it restarts a process that failed to start on the
// full disk, unless the node is paused.
func (n *Node) RecoverDisk() {
	n.FreeDisk()
	if !n.ended && !n.paused && n.failedOnFullDisk() {
		n.Relaunch()
	}
}

// failedOnFullDisk reports whether the process exited during startup on a full disk, where it
// cannot prepare its journal. A process that is already serving must survive a full disk.
func (n *Node) failedOnFullDisk() bool {
	return n.full && !n.Alive() && !strings.Contains(n.LastOutput(), "msg=serving")
}

// recover removes the node's faults. It does not wait for readiness.
func (n *Node) recover() {
	if n.paused {
		n.Resume()
	}
	n.FreeDisk()
	if !n.Alive() {
		n.Relaunch()
	}
}

// Offsets and header sizes in a segment; see docs/internals/formats/journal.md.
const (
	firstFrame   = 64
	frameHead    = 32
	frameLength  = 24
	recordHead   = 16
	recordLength = 4
)

var errNotThere = errors.New("no journal segment has it")

// RewriteJournal replaces old with bytes of the same length in a stopped node's journal, and
// recomputes the checksums. This simulates a bug in the state machine rather than disk corruption.
func (n *Node) RewriteJournal(old, by []byte) error {
	segments, err := filepath.Glob(filepath.Join(n.Dir(), "journal", "*.seg"))
	if err != nil || len(old) != len(by) {
		return fmt.Errorf("%q instead of %q: %w", by, old, errors.Join(errNotThere, err))
	}
	changed := 0
	for _, path := range segments {
		segment, err := os.ReadFile(path)
		if err == nil {
			changed += rewriteFrames(segment, old, by)
			err = os.WriteFile(path, segment, 0o600)
		}
		if err != nil {
			return err
		}
	}
	if changed == 0 {
		return fmt.Errorf("%w: %q in %s", errNotThere, old, n.Dir())
	}
	return nil
}

func rewriteFrames(segment, old, by []byte) (changed int) {
	for at := firstFrame; at+frameHead <= len(segment) && string(segment[at:at+4]) == "URJF"; {
		length := int(binary.LittleEndian.Uint32(segment[at+frameLength:]))
		frame := segment[at : at+frameHead+length]
		if n := rewriteRecords(frame[frameHead:], old, by); n > 0 {
			changed += n
			checksum(frame[4:], frame[8:])
		}
		at += len(frame)
	}
	return changed
}

func rewriteRecords(body, old, by []byte) (changed int) {
	for len(body) > 0 {
		length := recordHead + int(binary.LittleEndian.Uint32(body[recordLength:]))
		record := body[:length]
		if n := bytes.Count(record, old); n > 0 {
			copy(record, bytes.ReplaceAll(record, old, by))
			checksum(record, record[4:])
			changed += n
		}
		body = body[min((length+7)&^7, len(body)):]
	}
	return changed
}

func checksum(into, of []byte) {
	binary.LittleEndian.PutUint32(into, crc32.Checksum(of, crc32.MakeTable(crc32.Castagnoli)))
}
