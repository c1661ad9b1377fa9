package raftsim

import (
	"errors"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestTheLedgerReportsWrongAnswers(t *testing.T) {
	var l ledger
	first, second, refused, unknown := l.newRecord(), l.newRecord(), l.newRecord(), l.newRecord()
	check := func(records ...string) error { return l.checkContent([]byte(strings.Join(records, ""))) }
	l.refuse(refused)
	err := errors.Join(l.acknowledge(first, 0, 8), l.acknowledge(second, 8, 16), l.read(16, 24), check(first, second, unknown), check(first, second))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		err  error
		want string
	}{
		{check(first), "ends at 0"},
		{check(second, first), "acknowledged at 8, and ends at 16"},
		{check(first, second, first), "stored twice"},
		{check(first, second, refused), "was refused"},
		{check(first, second, l.newRecord()), "another replica"},
		{l.read(l.end(), 16), "a read ends at 16"},
		{l.acknowledge(l.newRecord(), l.end(), 24), "had 24 bytes before"},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("got %v, want %q", c.err, c.want)
		}
	}
}
