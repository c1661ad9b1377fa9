package manifest

import (
	"encoding/json"
	"errors"

	"ursula/core/cold/coldobject"
)

// A root can have thousands of blocks. Most lie behind one another: they form a run, which
// names its object and first offset once.
type (
	tableJSON struct {
		Runs []run `json:"runs"`
	}
	run struct {
		Object  uint64   `json:"object"`
		Offset  uint64   `json:"offset"` // of the first block
		Lengths []uint32 `json:"lengths"`
		Firsts  []string `json:"firsts"`
	}
)

var errTable = errors.New("malformed table")

// MarshalJSON implements json.Marshaler. It refuses what could not be read.
func (t Table) MarshalJSON() ([]byte, error) {
	out := tableJSON{Runs: []run{}}
	for i, b := range t.Blocks {
		if i == 0 || !t.Blocks[i-1].precedes(b) {
			out.Runs = append(out.Runs, run{Object: b.Object, Offset: b.Offset})
		}
		r := &out.Runs[len(out.Runs)-1]
		r.Lengths = append(r.Lengths, b.Length)
		r.Firsts = append(r.Firsts, b.First)
	}
	if err := t.check(); err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *Table) UnmarshalJSON(data []byte) error {
	var in tableJSON
	if err := json.Unmarshal(data, &in); err != nil {
		return err
	}
	*t = Table{}
	for _, r := range in.Runs {
		if len(r.Lengths) != len(r.Firsts) {
			return errTable
		}
		for i, length := range r.Lengths {
			t.Blocks = append(t.Blocks, Block{First: r.Firsts[i], Object: r.Object, Offset: r.Offset, Length: length})
			r.Offset += uint64(length)
		}
	}
	return t.check()
}

func (t *Table) check() error {
	for i, b := range t.Blocks {
		outside := b.Offset > coldobject.MaxData || uint64(b.Length) > coldobject.MaxData-b.Offset
		if outside || b.Length == 0 || i > 0 && b.First <= t.Blocks[i-1].First {
			return errTable
		}
	}
	return nil
}
