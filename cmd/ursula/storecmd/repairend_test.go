package storecmd

import (
	"errors"
	"io"
	"strings"
	"testing"

	"ursula/core/cold/repair"
)

func TestTheLastLineOfAFailedRepair(t *testing.T) {
	const deletion = "delete each one"
	for name, test := range map[string]struct {
		summary   repair.Summary
		unproven  bool
		want, not string
	}{
		"only bytes":         {repair.Summary{LostBytes: 4}, false, "found of 4 bytes of streams. Name", "0 objects"},
		"one object":         {repair.Summary{LostObjects: 1}, false, "found of 1 object that a backup", "0 bytes"},
		"both":               {repair.Summary{LostBytes: 4, LostObjects: 2}, false, "streams, and of 2 objects", deletion},
		"no copy in sight":   {repair.Summary{LostObjects: 1}, false, deletion, "--accept-copy"},
		"a copy to accept":   {repair.Summary{LostObjects: 1}, true, "--accept-copy", deletion},
		"an unread place":    {repair.Summary{LostObjects: 1, Unread: 1}, false, "1 place could", deletion},
		"only unchecked":     {repair.Summary{Unchecked: 1}, false, "not checked may lack data", "no proven copy"},
		"lost and unchecked": {repair.Summary{LostObjects: 1, Unchecked: 1}, false, "--from", deletion},
	} {
		p := repairPrinter{out: io.Discard, notes: io.Discard, unproven: test.unproven}
		err := p.end(test.summary, repair.ErrLacking)
		if !errors.Is(err, repair.ErrLacking) {
			t.Fatalf("%s: %v", name, err)
		}
		if text := err.Error(); !strings.Contains(text, test.want) || strings.Contains(text, test.not) {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestADryRunPromisesNothingThatItCannotSee(t *testing.T) {
	for unpredicted, want := range []string{"; nothing would be lacking", "; more may be lacking"} {
		var out strings.Builder
		p := repairPrinter{out: &out, notes: io.Discard, dryRun: true}
		err := p.end(repair.Summary{Objects: 1, Unpredicted: unpredicted}, nil)
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("with %d unpredicted objects: %v, %s", unpredicted, err, &out)
		}
	}
}
