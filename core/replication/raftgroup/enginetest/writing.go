package enginetest

import (
	"context"
	"errors"
	"strconv"
	"time"

	"ursula/core/replication/group"
)

// Writing is appends of one number after the other, which a producer repeats
// until they are acknowledged, wherever the group is led.
type Writing struct {
	cluster *Cluster
	stop    context.CancelFunc
	done    chan struct{}
	written string // valid after done
}

func (w *Writing) run(ctx context.Context) {
	defer close(w.done)
	for i := 0; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		_, leader := w.cluster.Leader()
		command := Appended("v1/a", strconv.Itoa(i%10))
		command.Producer.ID, command.Producer.Seq = "p", uint64(i)
		r, err := leader.Propose(context.Background(), command)
		switch {
		case err == nil && r.Err == nil:
			w.written += strconv.Itoa(i % 10)
			i++
		case r.Err != nil:
			w.cluster.T.Errorf("append %d: %v", i, r.Err)
		case !errors.Is(err, group.ErrNoLeader) && !errors.Is(err, group.ErrUnknownOutcome) && !errors.Is(err, group.ErrShutdown):
			w.cluster.T.Errorf("append %d: %v", i, err)
		}
	}
}

// End returns what was written.
func (w *Writing) End() string {
	w.stop()
	<-w.done
	return w.written
}

// Write starts to append in the background.
func (c *Cluster) Write() *Writing {
	ctx, stop := context.WithCancel(context.Background())
	w := &Writing{cluster: c, stop: stop, done: make(chan struct{})}
	go w.run(ctx)
	return w
}
