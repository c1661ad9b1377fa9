package raftsim

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
)

// recordBytes is the size of each append.
const recordBytes = 8

// ledger has what clients were told about the stream, and checks that it is linearizable. An
// operation passes as its floor what end returned before it began.
type ledger struct {
	mu           sync.Mutex
	records      int
	acknowledged []placement
	refused      []string
	seen         uint64 // the highest position that was acknowledged or read
	longest      []byte // longest content checked so far
}

// placement is a record and the position after it.
type placement struct {
	record string
	end    uint64
}

// newRecord returns bytes that no other append has.
func (l *ledger) newRecord() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records++
	return fmt.Sprintf("%0*d", recordBytes, l.records)
}

func (l *ledger) end() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

func (l *ledger) acknowledge(record string, floor, end uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged, l.seen = append(l.acknowledged, placement{record, end}), max(l.seen, end)
	if end < floor+recordBytes {
		return fmt.Errorf("the append %s ends at %d, but the stream had %d bytes before", record, end, floor)
	}
	return nil
}

// refuse notes that an append has certainly not been executed.
func (l *ledger) refuse(record string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused = append(l.refused, record)
}

func (l *ledger) read(floor, end uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = max(l.seen, end)
	if end < floor {
		return fmt.Errorf("a read ends at %d, but the stream had %d bytes before", end, floor)
	}
	return nil
}

// checkContent checks a replica that has applied all acknowledged appends.
func (l *ledger) checkContent(content []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	ends := make(map[string]uint64)
	for record := range slices.Chunk(content, recordBytes) {
		if ends[string(record)] != 0 {
			return fmt.Errorf("the append %s is stored twice", record)
		}
		end := uint64(len(ends)+1) * recordBytes
		ends[string(record)] = end
	}
	for _, p := range l.acknowledged {
		if ends[p.record] != p.end {
			return fmt.Errorf("the append %s was acknowledged at %d, and ends at %d (0: it is lost)", p.record, p.end, ends[p.record])
		}
	}
	for _, record := range l.refused {
		if ends[record] != 0 {
			return fmt.Errorf("the append %s was refused, and is stored", record)
		}
	}
	if bytes.HasPrefix(content, l.longest) {
		l.longest = content
	} else if !bytes.HasPrefix(l.longest, content) {
		return fmt.Errorf("the stream's %d bytes differ from those of another replica", len(content))
	}
	return nil
}
