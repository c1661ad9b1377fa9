package rollback

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Check asks other members whether the data directory of this node is an older copy.
type Check struct {
	Node      string // of this node
	Directory string // its data directory id
	Ask       Ask

	silent []string // members that have not answered yet
}

// Start asks peers before the groups open, with where their logs end. An error that wraps
// ErrOldCopy names what is missing.
func (c *Check) Start(ctx context.Context, peers []string, ends []LogEnd) (err error) {
	c.silent, err = c.ask(ctx, peers, func() []LogEnd { return ends })
	return err
}

// Finish asks the members that did not answer Start, each time that changed says that one
// may be back, and now and then, for one may have been too busy. It returns when all have
// answered or ctx has ended.
func (c *Check) Finish(ctx context.Context, changed func() <-chan struct{}, ends func() []LogEnd) (err error) {
	for len(c.silent) > 0 {
		change := changed()
		if c.silent, err = c.ask(ctx, c.silent, ends); err != nil || len(c.silent) == 0 {
			return err
		}
		select {
		case <-change:
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// ask returns the members that did not answer. It looks at the logs after each answer, for
// an open group goes on to acknowledge.
func (c *Check) ask(ctx context.Context, peers []string, ends func() []LogEnd) (silent []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, peer := range peers {
		asking.Go(func() {
			known, failed := asked(ctx, c.Ask, peer, c.Directory)
			mu.Lock()
			defer mu.Unlock()
			if failed != nil {
				silent = append(silent, peer)
			} else if lost := Judge(known, ends()); lost != nil {
				err = c.refusal(peer, lost)
			}
		})
	}
	asking.Wait()
	return silent, err
}

func (c *Check) refusal(peer string, lost error) error {
	return fmt.Errorf("cluster: node %s knows a later state of this data directory: %w; an older copy must not take part: "+
		"start with an empty --data, and replace this node: ursula ctl cluster replace %s=HOST:PORT", peer, lost, c.Node)
}
