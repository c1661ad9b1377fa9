package stream

import (
	"testing"

	"ursula/core/base/invariants"
)

func TestCorruptionAfterACommandIsFound(t *testing.T) {
	for name, corrupt := range map[string]func(*Machine, *state){
		"a counter decreases":        func(m *Machine, _ *state) { m.lastStream -= MaxGroups },
		"a stream is reopened":       func(_ *Machine, s *state) { s.closed = false },
		"the ring lacks bytes":       func(_ *Machine, s *state) { s.hot.Reset(s.tail) },
		"a stream is never flushed":  func(_ *Machine, s *state) { s.ticket = 0 },
		"memory is miscounted":       func(m *Machine, _ *state) { m.local.memory++ },
		"a bucket is miscounted":     func(m *Machine, s *state) { m.countStored(s, 1) },
		"a needed object is dropped": func(m *Machine, _ *state) { tree(&m.objects).Delete(1) },
	} {
		t.Run(name, func(t *testing.T) {
			m := NewMachine(0)
			c := &Command{Op: OpCreate, Name: "v1/a", Data: []byte("abcd"), Close: true, Expiry: Forever()}
			m.Apply(c, nil)
			m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: 1, Size: 2, Ranges: []FlushedRange{{Name: c.Name, ID: MaxGroups, To: 2}}}}, nil)
			before := m.observe(c)
			m.checkCommand(c, before)
			s, _ := m.streams.Get(c.Name)
			corrupt(m, s)
			defer func() {
				if got := recover(); (got != nil) != invariants.Enabled {
					t.Errorf("the panic is %v, and invariants.Enabled is %v", got, invariants.Enabled)
				}
			}()
			m.checkCommand(c, before)
		})
	}
}
