// Package crash proves that a real server keeps what it acknowledged: under load
// and killed again and again, with a full disk, and with readers that must never
// be given bytes that a crash then takes back.
//
// It owns the schedule of faults. Package clients sends the requests, and package linear checks
// their history. The seed is that of testtier.Seed.
package crash

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes | testtier.StartFirst

func TestMain(m *testing.M) { harness.Main(m) }

// smallFlags make a little data go through everything that much data would:
// segments fill up and are removed, bytes leave memory for the cold directory.
func smallFlags() []string {
	return []string{
		"--groups", "4", "--hot-bytes", "4MiB", "--segment-bytes", "1MiB", "--long-poll-timeout", "500ms",
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
