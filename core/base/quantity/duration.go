package quantity

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

// ParseDuration parses Go's notation and also days and weeks, such as "500ms", "7d", "1d12h" or "2 weeks". A day is
// 24 hours. Only 0 needs no unit.
func ParseDuration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	text, negative := strings.CutPrefix(text, "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	term := regexp.MustCompile(`^(\d+\.?\d*|\.\d+) *(\pL+) *`)
	sum := new(big.Rat)
	for first := true; first || text != ""; first = false {
		match := term.FindStringSubmatch(text)
		if match == nil || durationUnit(match[2]) == 0 {
			return 0, fmt.Errorf("%q is not a duration such as 500ms, 30s, 2m, 12h or 7d", s)
		}
		n, _ := new(big.Rat).SetString(match[1])
		sum.Add(sum, n.Mul(n, big.NewRat(int64(durationUnit(match[2])), 1)))
		text = text[len(match[0]):]
	}
	if negative {
		sum.Neg(sum)
	}
	d, fits := truncate(sum)
	if !fits {
		return 0, fmt.Errorf("%q is too long: a duration is at most 106751d, about 292 years", s)
	}
	return time.Duration(d), nil
}

// durationUnit returns the length of a unit, or 0 if it is unknown. Months and years have no fixed length.
func durationUnit(name string) time.Duration {
	switch name {
	case "w", "week", "weeks":
		return 7 * day
	case "d", "day", "days":
		return day
	case "hour", "hours":
		return time.Hour
	case "min", "minute", "minutes":
		return time.Minute
	case "sec", "second", "seconds":
		return time.Second
	}
	d, _ := time.ParseDuration("1" + name)
	return d
}

// FormatDuration formats d in Go's notation without trailing zero units: 1m30s, 1m, 168h. Earlier releases can parse the result.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
