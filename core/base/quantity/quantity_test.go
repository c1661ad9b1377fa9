package quantity

import (
	"flag"
	"io"
	"math"
	"strings"
	"testing"
	"time"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "010": 10, "10B": 10, "64KiB": 64 << 10, " 1.5 GiB ": 3 << 29, "2TiB": 2 << 40, "0.1KiB": 102, "1e3": 1000, "+5": 5, "0x1p4": 16,
		"10GB": 10e9, "10gb": 10e9, "1kB": 1000, "4.35MB": 4350000, "1PB": 1e15, "512Mi": 512 << 20, "512mib": 512 << 20,
		"9007199254740993": 1<<53 + 1, "9223372036854775807": math.MaxInt64,
	} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v; want %d", text, got, err, want)
		}
		if back, err := ParseSize(FormatSize(want)); err != nil || back != want {
			t.Errorf("%d is formatted as %q, which parses to %d, %v", want, FormatSize(want), back, err)
		}
	}
	for text, want := range map[string]string{
		"": "not a size", "MiB": "not a size", "-1": "not a size", "NaN": "not a size", "Inf": "not a size", "1/2": "not a size",
		"1,5GB": "not a size", "1XB": "not a size", "1BB": "not a size", "512m": "write 512MB for powers of 1000, or 512MiB",
		"1e30": "too large", "8192PiB": "too large", "9223372036854775808": "too large",
	} {
		if got, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseSize(%q) = %d, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "1h30m": 90 * time.Minute, "-1s": -time.Second, "1µs": time.Microsecond, "7d": 7 * day, "1d12h": 36 * time.Hour,
		"1.5d": 36 * time.Hour, "-1d1h": -25 * time.Hour, "2w": 14 * day, " 1 day 5 min ": day + 5*time.Minute, "106751d": 106751 * day,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
		if back, err := time.ParseDuration(FormatDuration(want)); err != nil || back != want {
			t.Errorf("%v is formatted as %q, which parses to %v, %v", want, FormatDuration(want), back, err)
		}
	}
	for text, want := range map[string]string{
		"": "not a duration", "30": "not a duration", "d": "not a duration", "1d2": "not a duration", "1M": "not a duration", "1y": "not a duration",
		"1d-1h": "not a duration", "-+1d": "not a duration", "106752d": "too long", "106751d24h": "too long", "9999999999h": "too long",
	} {
		if got, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseDuration(%q) = %v, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestFlags(t *testing.T) {
	var ttl time.Duration
	size := Size(1024)
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Var(DurationFlag(&ttl, time.Minute), "ttl", "")
	flags.Var(&size, "size", "")
	if flags.Parse([]string{"-ttl=x"}) == nil || flags.Parse([]string{"-size=x"}) == nil || ttl != time.Minute || size != 1024 {
		t.Errorf("after invalid values: %v, %d", ttl, size)
	}
	if err := flags.Parse([]string{"-ttl=7d", "-size=10GB"}); err != nil || ttl != 7*day || size != 10e9 {
		t.Errorf("%v, %d, %v", ttl, size, err)
	}
}
