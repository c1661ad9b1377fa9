package dirty

import (
	"maps"
	"testing"
)

func TestEachElementIsTakenOnce(t *testing.T) {
	s := NewSet[int]()
	s.Add(1)
	select {
	case <-s.Kicked():
		t.Error("Add wakes the loop")
	default:
	}
	s.Mark(2)
	s.Mark(2)
	<-s.Kicked()
	if taken := s.Take(); !maps.Equal(taken, map[int]struct{}{1: {}, 2: {}}) || len(s.Take()) != 0 {
		t.Errorf("taken: %v", taken)
	}
	select {
	case <-s.Kicked():
		t.Error("woken twice")
	default:
	}
}
