package membership

import "cmp"

// Budget is what a member can hold in memory, in bytes. A follower cannot refuse committed entries,
// so the leaders of its groups enforce it. A field is 0 if it has its default.
type Budget struct {
	Hot    int64 `json:"hot,omitempty"`    // unflushed bytes of all its groups
	Write  int64 `json:"write,omitempty"`  // data of one command
	Object int64 `json:"object,omitempty"` // one object that compaction writes
}

// The defaults of a Budget. They are part of the member list's format.
const (
	defaultHot    = 256 << 20
	defaultWrite  = 64 << 20 // no larger entry reaches a follower
	defaultObject = 64 << 20

	// usualWrite is the stored form of the longest body that a server takes by default.
	usualWrite = 48 << 20
)

// NewBudget returns a Budget in its stored form.
func NewBudget(hot, write, object int64) (b Budget) {
	if hot != defaultHot {
		b.Hot = hot
	}
	if write < usualWrite {
		b.Write = write
	}
	if object != defaultObject {
		b.Object = object
	}
	return b
}

// WithDefaults returns b with zero fields set to their defaults.
func (b Budget) WithDefaults() Budget {
	return Budget{cmp.Or(b.Hot, defaultHot), cmp.Or(b.Write, defaultWrite), cmp.Or(b.Object, defaultObject)}
}
