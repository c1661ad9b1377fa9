package agent

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs"
)

// hungDisk has the agent's own files. A step begins with Lock.
type hungDisk struct {
	vfs.FS
	recovered chan struct{}
}

func (d hungDisk) Lock(string) (io.Closer, error) {
	<-d.recovered
	return nil, vfs.ErrLocked // ends the step
}

func TestAgentOnAHungDisk(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			disk := hungDisk{recovered: make(chan struct{})}
			a := &Agent{FS: disk, Busy: time.Second, AlarmAfter: time.Minute, Log: slog.New(slog.DiscardHandler)}
			ctx, stop := context.WithCancel(t.Context())
			stopped := make(chan error)
			go func() { stopped <- a.Run(ctx) }()
			for _, want := range []bool{false, true} {
				if time.Sleep(a.AlarmAfter * 2 / 3); a.Alarm() != want {
					t.Errorf("the alarm is %t, want %t", a.Alarm(), want)
				}
			}
			if recovers {
				close(disk.recovered)
				if synctest.Wait(); a.Alarm() {
					t.Error("the alarm stays after the disk has recovered")
				}
			} else {
				defer close(disk.recovered)
			}
			stop()
			if err := <-stopped; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestAnotherMembersStallRaisesTheAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, v := &Agent{AlarmAfter: time.Minute, Log: slog.New(slog.DiscardHandler)}, settled()
		for seconds := 5; seconds <= 70; seconds += 5 {
			v.member("b").Health.Unfit = fmt.Sprintf("its disk has stalled for %d s", seconds)
			if a.logDecision(Decide(v)); a.Alarm() != (seconds == 70) {
				t.Errorf("after %d s the alarm is %t", seconds, a.Alarm())
			}
			time.Sleep(5 * time.Second)
		}
	})
}
