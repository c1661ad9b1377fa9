package backup_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"ursula/core/cold/backup"
	"ursula/core/replication/forward"
)

// pausedDeletion is a node's view of the cluster, in which its first deletion of a backup begins
// with a call of pause.
type pausedDeletion struct {
	*cluster
	pause func()
}

func (p pausedDeletion) Metadata(ctx context.Context, group uint32, prefix string) ([]forward.Entry, error) {
	if prefix == "cluster/backup-deleted" {
		p.pause()
	}
	return p.cluster.Metadata(ctx, group, prefix)
}

// A leader stalls while it deletes an incomplete backup, which its successor finds complete.
func TestABackupThatIsBeingAbandonedReplacesNoOther(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.filled()
		c.inject(faults{stuck: true})
		c.leader.Store(1)
		resumed := make(chan struct{})
		former := &backup.Scheduler{
			Schedule: backup.Schedule{Interval: interval, Keep: keep},
			Manager:  c.manager(),
			Leads:    func() bool { return c.leader.Load() == 1 },
			Now:      time.Now,
			Log:      slog.New(slog.DiscardHandler),
		}
		former.Manager.Groups = pausedDeletion{c, sync.OnceFunc(func() {
			c.leader.Store(0)
			c.inject(faults{})
			time.Sleep(2 * time.Minute)
			close(resumed)
		})}
		go former.Run(c.t.Context())
		<-resumed
		c.want(4, 0, 1, 2)
		time.Sleep(interval / 2)
		c.want(5, 1, 2, 4)
	})
}
