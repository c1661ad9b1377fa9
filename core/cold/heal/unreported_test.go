package heal_test

import (
	"testing"
	"testing/synctest"

	"ursula/core/cold/heal"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

func TestADryRunReportsNoDamageAndHidesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, in(1))
		a := c.members[0]
		if _, _, err := objcheck.Whole(objstore.Unreported(t.Context()), a, c.key); objcheck.Of(err) != objcheck.Damaged {
			t.Fatal(err)
		}
		synctest.Wait()
		if found := a.finding(c.key); found != heal.Intact {
			t.Errorf("a dry run reports the finding %d", found)
		}
		if err := c.read(t, a, 0, 4); err == nil || a.finding(c.key) != heal.Lost {
			t.Errorf("the next read returns %v, with the finding %d", err, a.finding(c.key))
		}
	})
}
