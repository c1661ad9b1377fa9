package restore

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTheTimeLeftFollowsThePaceOfEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Progress
		after := func(d time.Duration, want Status) {
			t.Helper()
			time.Sleep(d)
			if got := p.Status(); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		p.pass(0, 5)
		after(time.Hour, Status{})

		p.begin(Reading, 1000)
		after(time.Second, Status{Reading, 0, 1000, 0})
		p.pass(0, 50)
		p.pass(0, 100)
		p.pass(1, 150)
		after(59*time.Second, Status{Reading, 250, 1000, 7 * time.Minute})
		p.pass(1, 5000) // a root's count is not checked
		after(time.Minute, Status{Reading, 1000, 1000, 2 * time.Minute})

		p.begin(Reconciling, 0)
		after(time.Minute, Status{Reconciling, 0, 0, 2 * time.Minute})

		p.Done.Store(3)
		p.Total.Store(3)
		p.begin(Copying, 0)
		p.Done.Add(10)
		p.Total.Add(40)
		after(time.Minute, Status{Copying, 10, 40, 0}) // the others may be about to end
		p.Done.Add(10)
		after(time.Minute, Status{Copying, 20, 40, 4 * time.Minute})
		p.Done.Add(492)
		p.Total.Add(2008)
		after(time.Minute, Status{Copying, 512, 2048, 11 * time.Minute})

		p.begin(Writing, 1000)
		p.pass(1, 500)
		after(time.Minute, Status{Writing, 500, 1000, time.Minute})
	})
}
