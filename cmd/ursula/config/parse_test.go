package config

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"ursula/core/base/quantity"
	"ursula/integration/lib/testtier/property"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "1": 1, "64KiB": 64 << 10, "1.5 GiB": 3 << 29, "256MiB": 256 << 20, "2TiB": 2 << 40, "10B": 10, "1MB": 1e6,
	} {
		if got, err := quantity.ParseSize(text); err != nil || got != want {
			t.Errorf("quantity.ParseSize(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "-1", "1M", "NaN", "1e30", "9000000TiB", "0x10 MiB?"} {
		if got, err := quantity.ParseSize(text); err == nil {
			t.Errorf("quantity.ParseSize(%q) = %d, want an error", text, got)
		}
	}
}

func TestFormattedSizeParsesBack(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		want := rapid.Int64Range(0, 1<<53).Draw(t, "size")
		if got, err := quantity.ParseSize(quantity.FormatSize(want)); err != nil || got != want {
			t.Fatalf("%d as %q parses to %d, %v", want, quantity.FormatSize(want), got, err)
		}
	})
}

func TestFormattedDurationParsesBack(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 10 * time.Second: "10s", time.Minute: "1m", time.Hour: "1h", 90 * time.Second: "1m30s", 100 * time.Minute: "1h40m",
		20 * time.Minute: "20m", 10 * time.Hour: "10h",
	} {
		got := quantity.FormatDuration(d)
		if back, err := quantity.ParseDuration(got); got != want || err != nil || back != d {
			t.Errorf("quantity.FormatDuration(%d) = %q, want %q; parses to %v, %v", d, got, want, back, err)
		}
	}
}
