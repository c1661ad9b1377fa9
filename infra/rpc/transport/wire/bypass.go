package wire

const (
	trialBytes = 16 << 10
	maxRest    = 2 << 20
	allowance  = 8 // bytes for the header and checksum of a packed block
)

// bypass saves the time for packing data that hardly shrinks. A trial fails unless its trialBytes
// shrink by a quarter. A rest follows, in which blocks are stored. It doubles with each failure in
// a row: 0, 16, 32 KiB and so on, up to maxRest. So a burst of new names costs few bytes, and of
// random data about one byte in 100 is packed.
type bypass struct {
	tried, excess int // bytes of this trial, and by how many its blocks have missed the goal
	rest          int // bytes to store before the next trial
	nextRest      int // the rest if this trial fails
}

func (b *bypass) active() bool { return b.rest > 0 }

// stored counts the content of a stored block.
func (b *bypass) stored(plain int) { b.rest = max(b.rest-plain, 0) }

// packed counts a packed block.
func (b *bypass) packed(plain, packed int) {
	b.tried += plain
	b.excess += packed - plain*3/4 - allowance
	switch {
	case b.tried < trialBytes:
	case b.excess > 0:
		*b = bypass{rest: b.nextRest, nextRest: min(max(2*b.nextRest, trialBytes), maxRest)}
	default:
		*b = bypass{}
	}
}
