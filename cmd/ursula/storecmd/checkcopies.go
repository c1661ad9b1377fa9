package storecmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/repair"
)

const (
	pollCopiesEvery = 250 * time.Millisecond
	showCopiesEvery = 20 // polls
	// maxMissedPolls is how many polls in a row may fail, or miss a member that was at work, before
	// that counts.
	maxMissedPolls = 20
)

// withCheckedCopies has the members check the copies on their own disks, and then calls run with
// the keys and those of the copies that stay bad. If there were any, it checks again afterwards,
// and fails unless they are healed.
func (p repairPrinter) withCheckedCopies(ctx context.Context, c repair.Cluster, keys []string, run func(suspects []string) error) error {
	if p.dryRun {
		if d, err := c.Describe(ctx); err == nil && !d.Store.Shared() {
			fmt.Fprintln(p.out, "not checked: the copies on the nodes' disks, because a check also heals them")
		}
		return run(keys)
	}
	bad, err := p.checkCopies(ctx, c)
	if err != nil {
		return err
	}
	for _, key := range bad {
		if len(keys) < repair.MaxSuspects && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	if err := run(keys); err != nil || len(bad) == 0 {
		return err
	}
	if bad, err = p.checkCopies(ctx, c); err == nil && len(bad) > 0 {
		err = fmt.Errorf("%d copies on the nodes' disks are still bad, such as %s: see those nodes' logs, and repeat the command", len(bad), bad[0])
	}
	return err
}

// checkCopies waits until each member that answers has read all its copies, and returns the keys of
// those that stay bad.
func (p repairPrinter) checkCopies(ctx context.Context, c repair.Cluster) ([]string, error) {
	request := repair.Check{Run: rand.Text()}
	busyAt := make(map[string]int) // by member, the last poll that found it at work
	for poll, answered := 1, 0; ; poll++ {
		members, err := c.Check(ctx, request)
		if err == nil {
			answered = poll
		} else if answered == 0 || poll-answered > maxMissedPolls || errors.Is(err, repair.ErrRefused) {
			return nil, err
		}
		waiting := err != nil
		for _, m := range members {
			if !m.Silent && !m.Done {
				if busyAt[m.Node] = poll; poll%showCopiesEvery == 0 {
					fmt.Fprintf(p.notes, "progress: %s has read %d of %d copies, and healed %d\n", nodeName(m), m.Read, m.Of, m.Healed)
				}
			}
			waiting = waiting || !m.Done && busyAt[m.Node] > 0 && poll-busyAt[m.Node] <= maxMissedPolls
		}
		if !waiting {
			return p.checked(members)
		}
		if err := backoff.Sleep(ctx, pollCopiesEvery); err != nil {
			return nil, err
		}
	}
}

func (p repairPrinter) checked(members []repair.Checked) (bad []string, err error) {
	for _, m := range members {
		switch {
		case m.Silent:
			fmt.Fprintf(p.out, "not checked: %s does not answer; repeat the command when it is back\n", nodeName(m))
		case m.Error != "":
			err = errors.Join(err, fmt.Errorf("%s cannot check its copies: %s", nodeName(m), m.Error))
		default:
			fmt.Fprintf(p.out, "checked: %s has read %d copies, and healed %d; %d are still bad\n", nodeName(m), m.Read, m.Healed, len(m.Unhealed))
		}
		bad = append(bad, m.Unhealed...)
	}
	return bad, err
}

func nodeName(m repair.Checked) string {
	if m.Node == "" {
		return "the node"
	}
	return "node " + m.Node
}
