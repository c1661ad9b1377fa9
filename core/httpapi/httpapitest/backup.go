package httpapitest

import (
	"bytes"

	"ursula/core/stream"
)

// Backup returns the store's serialized state, which Restore accepts.
func (s *Store) Backup() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var state bytes.Buffer
	_, err := s.machine.Freeze().WriteTo(&state)
	return state.Bytes(), err
}

// Restore replaces the store's state with a backup. Bytes that are appended afterwards get a new
// Offset.Incarnation, as after the restore of a real cluster. So an offset into data that the
// restore lost is never mistaken for an offset into new data. Live readers are not notified.
func (s *Store) Restore(backup []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	floor, err := stream.IncarnationFloor(s.machine.Newest(), 0)
	if err != nil {
		return err
	}
	m, err := stream.ReadSnapshot(bytes.NewReader(backup))
	if err != nil {
		return err
	}
	m.Renew(floor, nil, 0)
	s.machine = m
	return nil
}

// Renew does what follows a suspect start: each stream gets a new incarnation with its next append.
func (s *Store) Renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.machine.RenewalCommands(0) {
		s.apply(c)
	}
}
