package raftlog

import (
	"fmt"
	"slices"

	"ursula/core/storage/journal"
)

// Rewrite copies all live records to new segments and removes the old ones. Afterwards no file has an entry that was deleted
// from its log before the call. The logs can be used meanwhile.
func (s *Set) Rewrite() error {
	if err := s.journal.Roll(); err != nil {
		return fmt.Errorf("wal: begin new segments: %w", err)
	}
	old := slices.DeleteFunc(s.Segments(), func(s journal.SegmentInfo) bool { return !s.Closed })
	for _, group := range s.Groups() {
		l := s.Log(group)
		if _, err := l.MoveForward(l.Head()); err != nil {
			return err
		}
	}
	if err := s.journal.Reclaim(); err != nil {
		return fmt.Errorf("wal: remove old segments: %w", err)
	}
	for _, left := range s.Segments() {
		if slices.ContainsFunc(old, func(s journal.SegmentInfo) bool { return s.Number == left.Number }) {
			return fmt.Errorf("wal: segment %d is still in use", left.Number)
		}
	}
	return nil
}
