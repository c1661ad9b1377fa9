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

	"ursula/integration/harness"
)

// Node is one process of a cluster. What harness.Server can do to a process, it can
// do; here is what else befalls a node.
type Node struct {
	*harness.Server
	ID int

	t       testing.TB
	network *Network // nil for a node alone

	disk    string // the directory above the data, and the mount if there is one
	args    []string
	paused  bool
	ballast bool
	full    bool // the disk was full in this life
	ended   bool // the process was ended from here, or is expected to end
	lent    bool // to another goroutine
}

// Lend says that another goroutine ends and starts the process, or no longer does. It is told when the process
// dies by itself, by AwaitReady for one.
func (n *Node) Lend(lent bool) { n.lent = lent }

// Pause stops the process: its connections stay open and silent.
func (n *Node) Pause() {
	n.Server.Pause()
	n.paused = true
}

// Resume lets a paused process go on. If it had ended on a full disk before the pause,
// and there is room now, it is started again.
func (n *Node) Resume() {
	n.Server.Resume()
	n.paused = false
	if !n.ended && !n.ballast && n.gaveUp() {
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

// Relaunch starts the next life without waiting. The life before must have ended.
func (n *Node) Relaunch() {
	if err := n.enter(); err != nil {
		n.t.Fatalf("node %d: %v", n.ID, err)
	}
	n.Server.Relaunch()
}

// Revive kills the node if it lives, starts its next life, and returns when that is
// ready. Unlike the rest it may be called from a goroutine that is not the test's.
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

// RelaunchRefused starts the next life of a node that is to refuse its start.
func (n *Node) RelaunchRefused() {
	n.Relaunch()
	n.ended = true
}

// AwaitReady returns when the node is ready. A process that was about to end on a full disk
// when the disk got room is started again, as its supervisor does.
func (n *Node) AwaitReady() {
	n.t.Helper()
	if err := n.UntilReady(n.t.Context()); errors.Is(err, harness.ErrExited) && n.gaveUp() && !n.ballast {
		n.Relaunch()
	}
	n.Server.AwaitReady()
}

// Skew sets the clock that the node will believe in from its next life on, as far
// from the machine's as offset says; 0 makes it right again.
func (n *Node) Skew(offset time.Duration) {
	args := n.args
	if offset != 0 {
		args = append(slices.Clone(args), "--clock-offset", offset.String())
	}
	n.WithArgs(args...)
}

// MakeRoom frees the disk. A process that could not begin without room is started
// again, as its supervisor does, unless the node is paused: nothing runs there then.
func (n *Node) MakeRoom() {
	n.FreeDisk()
	if !n.ended && !n.paused && n.gaveUp() {
		n.Relaunch()
	}
}

// gaveUp says that the process has ended before it served, on a full disk: it has to
// prepare a journal to write to. One that serves goes on.
func (n *Node) gaveUp() bool {
	return n.full && !n.Alive() && !strings.Contains(n.LastOutput(), "msg=serving")
}

// recover undoes what was done to the node. It does not wait for readiness.
func (n *Node) recover() {
	if n.paused {
		n.Resume()
	}
	n.FreeDisk()
	if !n.Alive() {
		n.Relaunch()
	}
}

// Where a segment's frames begin, how long the headers of frames and records are, and
// where their lengths stand: docs/internals/formats/journal.md.
const (
	firstFrame   = 64
	frameHead    = 32
	frameLength  = 24
	recordHead   = 16
	recordLength = 4
)

var errNotThere = errors.New("no journal segment has it")

// RewriteJournal replaces old by text of the same length in the journal of a node that does not run, with all
// checksums made right again: what a faulty state machine, and no disk, would do.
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
