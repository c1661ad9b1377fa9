package storecmd

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/restore"
)

func TestProgressIsShownOnlyDuringALongCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for lines := range 3 {
			var out strings.Builder
			_, stop := showProgress(t.Context(), &out)
			time.Sleep(time.Duration(lines)*progressEvery + time.Second)
			stop()
			time.Sleep(time.Minute)
			if strings.Count(out.String(), "progress: ") != lines {
				t.Errorf("want %d lines, got %q", lines, &out)
			}
		}
	})
}

func TestARestoreNamesItsStepAndTheTimeLeft(t *testing.T) {
	for want, s := range map[string]restore.Status{
		"reading the manifest, 0 of 9 streams":                        {Step: restore.Reading, Total: 9},
		"reading the manifest, 3 of 9 streams, about 95 min left":     {Step: restore.Reading, Done: 3, Total: 9, Left: 95*time.Minute + time.Second},
		"matching forks with their sources, about 1m5s left":          {Step: restore.Reconciling, Left: 65 * time.Second},
		"copying objects, about 20s left":                             {Step: restore.Copying, Done: 1, Total: 2, Left: 20 * time.Second},
		"writing the stream index, 899 of 900 streams, about 1s left": {Step: restore.Writing, Done: 899, Total: 900, Left: time.Millisecond},
	} {
		if got := describeStatus(s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
