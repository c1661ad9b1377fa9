package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	backups "ursula/core/cold/backup"
	"ursula/core/cold/manifest"
)

// scheduledPrefix begins the names of scheduled backups. The time of the request follows.
const scheduledPrefix = "scheduled-"

// scheduledIn returns the sorted names of the scheduled backups of which a store has all parts.
func (c *Cluster) scheduledIn(url string) (names []string, err error) {
	store, err := c.OpenStore(context.Background(), coldstore.Description{URL: url})
	if err != nil {
		return nil, err
	}
	for _, d := range c.watch.objects.documents.allIn(store, url) {
		if strings.HasPrefix(d.backup, scheduledPrefix) {
			names = append(names, d.backup)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// requestedAfter reports whether a scheduled backup was requested after a time, whichever node's
// clock has named it.
func (c *Cluster) requestedAfter(name string, t time.Time) bool {
	named, err := time.Parse(manifest.RequestTime, strings.TrimPrefix(name, scheduledPrefix))
	return err == nil && named.After(t.Add(c.Plan.Skew))
}

// scheduleRange returns the lowest and the highest interval and count that a plan's members can
// have. Both are zero if no member can have a schedule.
func scheduleRange(p Plan) (low, high backups.Schedule) {
	for _, s := range p.Choices.Backups {
		if s.Interval == 0 {
			continue
		}
		if low.Interval == 0 {
			low = s
		}
		low = backups.Schedule{Interval: min(low.Interval, s.Interval), Keep: min(low.Keep, s.Keep)}
		high = backups.Schedule{Interval: max(high.Interval, s.Interval), Keep: max(high.Keep, s.Keep)}
	}
	return low, high
}

// rotation checks that the schedule deletes a backup only while enough others are complete.
type rotation struct {
	cluster *Cluster
	kept    []string // the complete scheduled backups at the last check
}

// check fails if a backup has left the store since the last check, and fewer than keep remain.
func (r *rotation) check(url string, keep int) error {
	kept, err := r.cluster.scheduledIn(url)
	if err != nil {
		return err
	}
	before := r.kept
	r.kept = kept
	for _, name := range before {
		if slices.Contains(kept, name) {
			continue
		}
		if len(kept) < keep {
			return fmt.Errorf("rotation has deleted %s and left %v, but must keep %d", name, kept, keep)
		}
		r.cluster.Count(progressPrefix+checkedRotation, 1)
	}
	return nil
}

// checkRotation wants rotation to keep as many backups as the most generous member would, also
// while that member is down. It applies to a store once the cluster has moved there.
func (p *progress) checkRotation() error {
	low, _ := scheduleRange(p.Plan)
	if low.Interval == 0 || p.moving {
		return nil
	}
	if p.load.isOperated() {
		p.known = nil // the members or their settings may change
	} else if time.Now().After(p.recovered()) {
		p.known = p.Nodes()
	}
	admitted := *p.load.serving.Load()
	known := slices.DeleteFunc(slices.Clone(p.known), func(s *Server) bool { return !slices.Contains(admitted, s) })
	return p.rotation.check(p.store, max(low.Keep, highestKeep(known)))
}

// highestKeep returns the highest backup-keep of the nodes that have a schedule.
func highestKeep(nodes []*Server) (keep int) {
	for _, s := range nodes {
		if schedule := s.settings().Backups; schedule.Interval != 0 {
			keep = max(keep, schedule.Keep)
		}
	}
	return keep
}

// shareSchedules gives members with different schedules the time to learn each other's, before a
// fault can stop one.
func (c *Cluster) shareSchedules() error {
	if len(c.Plan.Choices.Backups) < 2 || c.Plan.Nodes == 1 {
		return nil
	}
	err := c.AwaitHealthy()
	time.Sleep(2 * progressEvery)
	return err
}

// sampled is the content of some streams at a time; see operator.sample.
type sampled struct {
	at      time.Time
	streams map[string][]byte
}

// sampleForSchedule notes what every scheduled backup must have that is requested from now on.
func (o *operator) sampleForSchedule() error {
	if len(o.Plan.Choices.Backups) == 0 {
		return nil
	}
	streams, err := o.sample()
	o.samples = append(o.samples, sampled{time.Now(), streams})
	return err
}

// awaitSchedule waits until a healthy cluster has completed another scheduled backup, and has
// deleted the surplus. Only the leader of group 0 acts, so this needs a schedule on every node.
func (o *operator) awaitSchedule() error {
	lacksSchedule := func(s *Server) bool { return s.settings().Backups.Interval == 0 }
	if slices.ContainsFunc(o.Nodes(), lacksSchedule) {
		return nil
	}
	if err := o.sampleForSchedule(); err != nil {
		return err
	}
	low, high := scheduleRange(o.Plan)
	// The newest backup may have followed too soon to replace another.
	most := high.Keep*int(high.Interval/low.Interval) + 1
	began, r := time.Now(), rotation{cluster: o.Cluster}
	isNew := func(name string) bool { return o.requestedAfter(name, began) }
	for time.Since(began) < 2*(high.Interval+o.Plan.Skew) {
		if err := r.check(o.store, highestKeep(o.Nodes())); err != nil {
			return err
		}
		if slices.ContainsFunc(r.kept, isNew) && len(r.kept) <= most {
			return nil
		}
		time.Sleep(progressEvery)
	}
	return fmt.Errorf("the schedule has the backups %v after %v, want a new one and at most %d",
		r.kept, time.Since(began), most)
}

// adoptScheduled adds the oldest and the newest scheduled backup of a stopped cluster to those that
// checkBackups restores. It skips a backup from before the first sample.
func (o *operator) adoptScheduled() error {
	if len(o.samples) == 0 {
		return nil
	}
	names, err := o.scheduledIn(o.store)
	var known []*backup
	for _, name := range names {
		for _, s := range slices.Backward(o.samples) {
			if o.requestedAfter(name, s.at) {
				known = append(known, &backup{name: name, streams: s.streams})
				break
			}
		}
	}
	if len(known) > 0 {
		o.backups[newestScheduled] = known[len(known)-1]
	}
	if len(known) > 1 {
		o.backups[oldestScheduled] = known[0]
	}
	return err
}

// TestFrequentBackupsLetObjectsGo has a grace period longer than the interval of the schedule. No
// seed stays free of faults for long enough to see the deletion.
func TestFrequentBackupsLetObjectsGo(t *testing.T) {
	const grace = 3 * backups.MinInterval
	plan := scenePlan(1)
	plan.Config.Groups, plan.Config.Cold.Store.URL = 1, StoreURL
	plan.Config.Cold.Interval, plan.Config.Cold.Grace = time.Second, grace
	plan.Config.Backups = backups.Schedule{Interval: backups.MinInterval, Keep: 7}
	play(t, plan, func(s *scene) {
		client, ctx := s.Nodes()[0].Wire(), context.Background()
		p := newProgress(&load{cluster: s.Cluster})
		p.load.serve(s.Servers())
		time.Sleep(progressEvery) // the stream lives between the first two backups
		_, err := client.Create(ctx, "doomed", nil)
		s.must(err)
		for range 20 {
			_, err := client.Append(ctx, "doomed", []byte("bytes"))
			time.Sleep(plan.Config.Cold.Interval)
			s.must(errors.Join(err, p.checkStore()))
		}
		_, err = client.Delete(ctx, "doomed")
		time.Sleep(progressEvery)
		s.must(errors.Join(err, p.checkStore()))
		hasTable := func(key string) bool { return slices.Contains(p.roots[0].Keys(), key) }
		doomed := slices.DeleteFunc(slices.Sorted(maps.Keys(p.objects)), hasTable)
		if len(doomed) == 0 {
			s.must(errors.New("the root still needs all objects of the stream"))
		}
		time.Sleep(grace + backups.MinInterval)
		if i := slices.IndexFunc(doomed, s.watch.objects.exists); i >= 0 {
			s.must(fmt.Errorf("%s is not deleted, although no backup needs it", doomed[i]))
		}
	})
}

// TestEarlyRotationIsReported shows that the check of rotation can fail.
func TestEarlyRotationIsReported(t *testing.T) {
	plan := scenePlan(1)
	plan.Config.Groups, plan.Config.Cold.Store.URL = 1, StoreURL
	plan.Config.Backups = backups.Schedule{Interval: backups.MinInterval, Keep: 1}
	play(t, plan, func(s *scene) {
		exact, generous := rotation{cluster: s.Cluster}, rotation{cluster: s.Cluster}
		time.Sleep(backups.MinInterval / 2)
		s.must(errors.Join(exact.check(StoreURL, 1), generous.check(StoreURL, 2)))
		time.Sleep(backups.MinInterval)
		s.must(exact.check(StoreURL, 1))
		if err := generous.check(StoreURL, 2); !strings.Contains(fmt.Sprint(err), "must keep 2") {
			s.must(fmt.Errorf("the check returns %v, want a report of the deletion", err))
		}
	})
}
