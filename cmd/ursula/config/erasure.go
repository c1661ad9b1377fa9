package config

import (
	"fmt"
	"time"

	"ursula/core/base/quantity"
	"ursula/core/cold"
)

// erasureDeadlineOf checks the limits while it parses. Validate accepts 0 from programs that leave
// the field out, but an operator who writes 0 does not mean the default.
func erasureDeadlineOf(p *time.Duration) value {
	parse := func(s string) (time.Duration, error) {
		d, err := quantity.ParseDuration(s)
		if err != nil {
			return 0, err
		}
		return d, checkErasureDeadline(d)
	}
	return field[time.Duration]{target: p, kind: "duration", parse: parse, format: quantity.FormatDuration}
}

func checkErasureDeadline(d time.Duration) error {
	const day = 24 * time.Hour
	if d < cold.MinEraseWithin || d > cold.MaxEraseWithin {
		return fmt.Errorf("%s is not between %d and %d days", quantity.FormatDuration(d), cold.MinEraseWithin/day, cold.MaxEraseWithin/day)
	}
	return nil
}
