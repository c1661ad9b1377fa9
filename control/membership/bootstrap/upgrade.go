package bootstrap

import (
	"context"
	"fmt"

	"ursula/control/membership"
	"ursula/core/base/backoff"
	"ursula/core/base/feature"
)

// awaitUpgrade returns once all members have recorded feature.Oldest. It asks no peer if the node
// knows that already.
func (b *Bootstrap) awaitUpgrade(ctx context.Context) error {
	for d := membership.DecideUpgrade(b.hello(), nil); d.Do != membership.Proceed; {
		answers, err := b.askMembers(ctx)
		if err != nil {
			return err
		}
		d = membership.DecideUpgrade(b.hello(), answers)
		b.report(d)
		switch d.Do {
		case membership.Wait:
			err = backoff.Sleep(ctx, pause)
		case membership.Record:
			if err = b.Directory.RecordFeatureVersion(feature.Oldest); err != nil {
				err = fmt.Errorf("record feature version %d: %w", feature.Oldest, err)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// askMembers returns the answers of the other members, and learns the newest member list among
// them. The cached list may lack a member, have one that was removed, or predate the upgrade.
func (b *Bootstrap) askMembers(ctx context.Context) (map[string]membership.Hello, error) {
	self := b.hello()
	var ids []string
	for _, p := range self.JoinedPeers() {
		ids = append(ids, p.ID)
	}
	answers := b.ask(ctx, ids)
	for _, a := range answers {
		if a.List == nil || a.List.Cluster != self.Cluster {
			continue
		}
		if err := b.Members.Learn(*a.List); err != nil {
			return nil, err
		}
	}
	return answers, nil
}
