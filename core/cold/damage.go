package cold

import (
	"errors"
	"sync"

	"ursula/core/cold/coldobject"
)

// Damage names a cold object that a read failed on, and the read if the object was there.
type Damage struct {
	Key    string `json:"key"`
	Index  bool   `json:"index,omitempty"`  // the read was of the object's index
	Offset uint64 `json:"offset,omitempty"` // otherwise of this span
	Length uint64 `json:"length,omitempty"`
}

// maxDamage bounds the damage that a Reader remembers until it is taken.
const maxDamage = 64

// damageLog counts reads of damaged objects, and remembers the latest.
type damageLog struct {
	mu     sync.Mutex
	reads  int64
	places []Damage
}

// note records a read of an object if its error says that the object is damaged.
func (l *damageLog) note(id coldobject.ID, read Damage, err error) {
	if err == nil {
		return
	}
	if damage := (*coldobject.CorruptionError)(nil); !errors.As(err, &damage) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads++
	if read.Key = id.Key(); len(l.places) < maxDamage {
		l.places = append(l.places, read)
	}
}

// Damaged is how often a read has found an object damaged or missing.
func (r *Reader) Damaged() int64 {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	return r.damage.reads
}

// CountMissing counts a read whose object is missing although its plan is current. The Reader
// cannot tell that from an outdated plan.
func (r *Reader) CountMissing() {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	r.damage.reads++
}

// TakeDamage returns the places where reads have found damage since the last call.
func (r *Reader) TakeDamage() (places []Damage) {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	places, r.damage.places = r.damage.places, nil
	return places
}
