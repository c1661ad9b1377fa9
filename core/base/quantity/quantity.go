// Package quantity parses and formats durations and sizes as people write them, such as 7d, 1d12h,
// 10GB and 512Mi. Flags, variables and files all use it, so a spelling has the same value
// everywhere. Ambiguous spellings and values that overflow are errors.
package quantity

import (
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const day = 24 * time.Hour

// ParseDuration parses Go's notation and also days and weeks, such as "500ms", "7d", "1d12h" or "2
// weeks". A day is 24 hours. Only 0 needs no unit.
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

// durationUnit returns the length of a unit, or 0 if it is unknown. Months and years have no fixed
// length.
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

// FormatDuration formats d in Go's notation without trailing zero units: 1m30s, 1m, 168h. Earlier
// releases can parse the result.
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

// prefixes are the first letters of the units of size, in ascending order.
const prefixes = "KMGTP"

// ParseSize parses a number of bytes, such as "65536", "10GB", "512Mi" or "1.5 GiB". kB, MB, GB, TB
// and PB are powers of 1000. KiB to PiB, also without the B, are powers of 1024. Case does not
// matter. Fractions of a byte are dropped.
func ParseSize(s string) (int64, error) {
	text := strings.TrimSpace(s)
	digits := strings.TrimRightFunc(text, unicode.IsLetter)
	unit := strings.ToUpper(text[len(digits):])
	digits = strings.TrimSpace(digits)

	approximate, err := strconv.ParseFloat(digits, 64)
	n, isNumber := new(big.Rat).SetString(digits)
	factor, isUnit := sizeFactor(unit)
	switch {
	case err == nil && len(unit) == 1 && strings.Contains(prefixes, unit):
		return 0, fmt.Errorf("%q is ambiguous: write %s%sB for powers of 1000, or %[2]s%[3]siB for powers of 1024", s, digits, unit)
	case err != nil || !isNumber || !isUnit || approximate < 0:
		return 0, fmt.Errorf("%q is not a size such as 65536, 64KiB, 512Mi or 10GB", s)
	}
	size, fits := truncate(n.Mul(n, big.NewRat(factor, 1)))
	if !fits {
		return 0, fmt.Errorf("%q is too large: a size is at most %d bytes", s, int64(math.MaxInt64))
	}
	return size, nil
}

// sizeFactor returns the bytes in a unit, which is given in upper case.
func sizeFactor(unit string) (int64, bool) {
	if unit == "" || unit == "B" {
		return 1, true
	}
	power := strings.IndexByte(prefixes, unit[0]) + 1
	switch unit[1:] {
	case "B":
		return int64(math.Pow10(3 * power)), power > 0
	case "I", "IB":
		return 1 << (10 * power), power > 0
	}
	return 0, false
}

// truncate returns the integer part of n, and whether it fits.
func truncate(n *big.Rat) (int64, bool) {
	whole := new(big.Int).Quo(n.Num(), n.Denom())
	return whole.Int64(), whole.IsInt64()
}

// FormatSize formats n exactly, in the largest binary unit up to TiB that divides it. Earlier
// releases can parse the result.
func FormatSize(n int64) string {
	for power := 4; power > 0 && n != 0; power-- {
		if factor := int64(1) << (10 * power); n%factor == 0 {
			return fmt.Sprintf("%d%ciB", n/factor, prefixes[power-1])
		}
	}
	return strconv.FormatInt(n, 10)
}
