package placement

import (
	"fmt"
)

// Thresholds above which a group is too large.
const (
	maxStreams    = 10_000_000
	maxEntryBytes = 3 << 30 // well within what a checkpoint can list
	// maxBytes is ignored below fewStreams streams, since a split cannot divide a stream.
	maxBytes   = 1 << 40
	fewStreams = 100
)

// Size holds the amounts for which a group is split.
type Size struct {
	Streams    int64
	EntryBytes int64 // size of the encoded stream entries
	Bytes      int64 // size of the streams' data
}

// excess describes the first amount that is above its threshold, or returns
// "".
func (s Size) excess() string {
	switch {
	case s.Streams > maxStreams:
		return fmt.Sprintf("it has %d streams", s.Streams)
	case s.EntryBytes > maxEntryBytes:
		return fmt.Sprintf("it has %d MiB of stream entries", s.EntryBytes>>20)
	case s.Bytes > maxBytes && s.Streams >= fewStreams:
		return fmt.Sprintf("it has %d GiB", s.Bytes>>30)
	}
	return ""
}

// TooLarge reports whether an amount is above its threshold.
func (s Size) TooLarge() bool { return s.excess() != "" }

// Near reports whether a group that had the size s has changed so little that a census of it still
// holds. Each amount may differ by an eighth of itself or of its threshold, so the cost of censuses
// follows the changes.
func (s Size) Near(now Size) bool {
	near := func(then, now, threshold int64) bool { return max(now-then, then-now) <= max(then, threshold)/8 }
	return near(s.Streams, now.Streams, maxStreams) && near(s.EntryBytes, now.EntryBytes, maxEntryBytes) &&
		near(s.Bytes, now.Bytes, maxBytes)
}

// Census says how the amounts of a Size are spread over a group's slots.
type Census struct{ Streams, EntryBytes, Bytes Portion }

// Portion is an amount in a group, and the part of it that is in the slot with the most.
type Portion struct {
	Total, Slot int64
	Key         string // the main affinity key of that slot
}

// dominated reports whether a split would move too little apart: one slot has more than three
// quarters of the amount, and the others together are within the threshold.
func (p Portion) dominated(threshold int64) bool {
	rest := p.Total - p.Slot
	return p.Slot > 3*rest && rest <= threshold
}

// Verdict is what a leader concludes from a census of its group. It is zero without one.
type Verdict struct {
	EntryBytes int64 `json:"e,omitempty"` // see Size.EntryBytes
	Spread     bool  `json:"d,omitempty"` // the group is too large, and a split would divide it
	// DominantKey is set if the group is too large, but mostly because of the streams with this
	// affinity key.
	DominantKey string `json:"k,omitempty"`
}

// Verdict returns the verdict on a group that now has the given number of streams.
//
// The bytes come from the census, because Load.Bytes counts whole cold objects. After a split, both
// groups refer to most of them, so both would seem as large as their parent was.
func (c Census) Verdict(streams int64) (v Verdict) {
	v.EntryBytes = c.EntryBytes.Total
	check := func(p Portion, threshold int64, exceeded bool) {
		switch {
		case !exceeded || v.Spread:
		case !p.dominated(threshold):
			v.Spread, v.DominantKey = true, ""
		case v.DominantKey == "":
			v.DominantKey = p.Key
		}
	}
	check(c.Streams, maxStreams, streams > maxStreams)
	check(c.EntryBytes, maxEntryBytes, c.EntryBytes.Total > maxEntryBytes)
	check(c.Bytes, maxBytes, c.Bytes.Total > maxBytes && streams >= fewStreams)
	return v
}
