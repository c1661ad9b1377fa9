// Package rollback detects a disk rollback: a data directory that was replaced by an older copy,
// such as a restored backup. Its node would vote without entries that it has acknowledged, and
// these could be lost.
//
// Each member records what the others' data directories have acknowledged to it: for each group,
// the newest term and the last entry in that term (Acknowledged). A starting node asks the others
// what its own directory has acknowledged, and exits if its logs end earlier (Check).
// control/membership/DESIGN.md has the reasons.
//
// The package does not know how nodes talk, or what a log holds.
package rollback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/core/base/shellquote"
)

// ErrRolledBack means that a data directory lacks log entries or terms that it has acknowledged.
var ErrRolledBack = errors.New("the data directory is an older copy of itself")

// LogEnd is where a copy of a group's log ends: the newest term that its data directory
// knows, and the index of the last entry.
type LogEnd struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Acknowledged is what data directories have acknowledged, by directory id and group.
type Acknowledged map[string]map[uint32]LogEnd

// Record stores an acknowledgement if it is newer than the known one, and reports whether it was.
func (a Acknowledged) Record(directory string, group uint32, end LogEnd) (newer bool) {
	groups := a[directory]
	if groups == nil {
		groups = make(map[uint32]LogEnd)
		a[directory] = groups
	}
	if before, known := groups[group]; known && !before.lacks(end) {
		return false
	}
	groups[group] = end
	return true
}

// Prune forgets all directories but those of the members.
func (a Acknowledged) Prune(l membership.List) {
	for directory := range a {
		if !l.HasDisk(directory) {
			delete(a, directory)
		}
	}
}

// Validate returns an error that wraps ErrRolledBack if logs that end at ends, by group, lack
// something that their directory is known to have acknowledged. Groups beyond ends have no log.
func Validate(known map[uint32]LogEnd, ends []LogEnd) error {
	for _, group := range slices.Sorted(maps.Keys(known)) {
		var end LogEnd
		if int(group) < len(ends) {
			end = ends[group]
		}
		if k := known[group]; end.lacks(k) {
			return fmt.Errorf("%w: its log of group %d ends at entry %d of term %d, and it has acknowledged entry %d of term %d",
				ErrRolledBack, group, end.Index, end.Term, k.Index, k.Term)
		}
	}
	return nil
}

// lacks reports whether a log that ends at e cannot have acknowledged known. A node persists a term
// before it answers in it, and terms never decrease. Within a term the log only grows, because
// there is one leader. A later leader may truncate it, but then the directory has the later term.
func (e LogEnd) lacks(known LogEnd) bool {
	return e.Term < known.Term || e.Term == known.Term && e.Index < known.Index
}

// Check asks other members whether the data directory of this node is an older copy.
type Check struct {
	Node      string // this node's id
	Directory string // this node's data directory id
	Ask       Ask

	silent []string // members that have not answered yet
}

// Start checks the ends of the local logs with the peers, before the groups open. An error that
// wraps ErrRolledBack names what is missing.
func (c *Check) Start(ctx context.Context, peers []string, ends []LogEnd) (err error) {
	c.silent, err = c.ask(ctx, peers, func() []LogEnd { return ends })
	return err
}

// Finish retries the members that did not answer Start, until all have answered or ctx ends. It
// does so whenever changed signals, and also periodically, because a member may only have been
// busy.
func (c *Check) Finish(ctx context.Context, changed func() <-chan struct{}, ends func() []LogEnd) (err error) {
	for len(c.silent) > 0 {
		change := changed()
		if c.silent, err = c.ask(ctx, c.silent, ends); err != nil || len(c.silent) == 0 {
			return err
		}
		select {
		case <-change:
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// ask returns the members that did not answer. It reads the log ends after each answer, because
// open groups keep acknowledging entries.
func (c *Check) ask(ctx context.Context, peers []string, ends func() []LogEnd) (silent []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, peer := range peers {
		asking.Go(func() {
			known, failed := query(ctx, c.Ask, peer, c.Directory)
			mu.Lock()
			defer mu.Unlock()
			if failed != nil {
				silent = append(silent, peer)
			} else if lost := Validate(known, ends()); lost != nil {
				err = c.refusal(peer, lost)
			}
		})
	}
	asking.Wait()
	return silent, err
}

func (c *Check) refusal(peer string, lost error) error {
	return fmt.Errorf("cluster: node %s knows a later state of this data directory: %w; an older copy must not take part: "+
		"keep it for \"ursula ctl recover\" if it has served since it was put back; otherwise start with an empty --data, and replace this node: ursula ctl cluster replace %s=HOST:PORT",
		peer, lost, shellquote.Word(c.Node))
}
