package cold

import (
	"time"

	"ursula/core/cold/coldobject"
)

const oneDay = 24 * time.Hour

// The default and the limits of Options.EraseWithin.
const (
	DefaultEraseWithin = 7 * oneDay
	MinEraseWithin     = DefaultEraseWithin
	MaxEraseWithin     = 365 * oneDay
)

const (
	// reservedDays is subtracted from the deadline to give the gap between an object's windows. It
	// covers the day of the last erasure scan, the lifetime of a table with deleted entries
	// (DefaultRewrite), and the copying.
	reservedDays = 5
	// maxWindowDays is the length of a window, unless the deadline is too short for it.
	maxWindowDays = 3
)

// erasureSchedule says on which days an object is scanned for deleted bytes. Each object goes
// through a cycle: a window in which it is scanned daily, and then a gap. Its number determines
// its phase, so all leaders follow the same schedule without storing it.
//
// A window of several days lets a leader finish what its predecessor left, where the next cycle
// would come too late.
type erasureSchedule struct {
	window, cycle int64 // in days
}

func scheduleFor(deadline time.Duration) erasureSchedule {
	rest := int64(deadline/oneDay) - reservedDays
	window := min(rest-1, maxWindowDays)
	return erasureSchedule{window: window, cycle: window + rest}
}

// dayOf returns the number of days since 1970.
func dayOf(now time.Time) int64 { return now.Unix() / int64(oneDay/time.Second) }

// phase returns how many days before the given one the object's latest window began. It is the same
// for all groups that share the object, so a split delays nothing.
func (s erasureSchedule) phase(id coldobject.ID, day int64) int64 {
	return ((day-int64(id.Object%uint64(s.cycle)))%s.cycle + s.cycle) % s.cycle
}

// successor draws numbers from next until one suits the object that replaces a stale one: the new
// object's gap must begin when the old one's window does. With an arbitrary number, its first gap
// would be half as long on average, and backups would keep twice as many copies.
func (s erasureSchedule) successor(stale coldobject.ID, next func() uint64) uint64 {
	cycle, object := uint64(s.cycle), next()
	for i := uint64(1); i < cycle && (object+uint64(s.window))%cycle != stale.Object%cycle; i++ {
		object = next()
	}
	return object
}
