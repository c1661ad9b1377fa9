package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ursula/control/admin"
	"ursula/core/base/feature"
	"ursula/core/node/datadir"
)

// isOld reports whether a node runs as an earlier release, with the feature version of that.
func isOld(s *Server) bool { return s.FeatureVersion != 0 }

// upgrade restarts nodes with this build's feature version in any order, and rolls some back, also
// just after the last one was upgraded. The cluster must not use that version while any member
// lacks it, and must reach it in the end.
func (o *operator) upgrade() error {
	var last *Server
	for range 3 * len(o.Nodes()) {
		old := slices.DeleteFunc(o.Nodes(), func(s *Server) bool { return !isOld(s) })
		s, version := pick(o.random, last, pick(o.random, o.Nodes()...)), o.Plan.FeatureVersion
		if len(old) > 0 && (last == nil || o.random.IntN(4) != 0) {
			s, version = pick(o.random, old...), 0
		}
		restarted, err := o.restartAs(s, version)
		if err != nil {
			return err
		}
		if last = s; !restarted {
			break
		}
		o.load.burst()
		time.Sleep(between(o.random, 50*time.Millisecond, 5*time.Second))
		if err := o.checkFeatureVersion(); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(o.Nodes(), isOld) && !o.partlyRaised() {
		return nil // until the next time
	}
	for _, s := range o.Nodes() {
		if isOld(s) {
			if _, err := o.restartAs(s, 0); err != nil {
				return err
			}
		}
	}
	return o.Await(func(status admin.Status) (bool, string) {
		return status.FeatureVersion == feature.Newest, fmt.Sprint("the feature version is ", status.FeatureVersion)
	})
}

// restartAs restarts a node with another feature version. An earlier release refuses a data
// directory that records a later one: then the node starts as it was, and the result is false.
func (o *operator) restartAs(s *Server, version uint64) (bool, error) {
	defer s.Reserve()()
	pick(o.random, s.Stop, s.Kill)()
	defer s.Start()
	raised, err := isRaised(s)
	if err != nil || version != 0 && version < feature.Newest && raised {
		return false, err
	}
	o.Logf("operator: %s supports the feature version %d (0: that of this build)", s, version)
	if version != 0 && !isOld(s) {
		o.Count(operatorPrefix+"rollback", 1)
	}
	s.FeatureVersion = version
	return true, nil
}

// isRaised reports whether a node's data directory records this build's feature version.
func isRaised(s *Server) (bool, error) {
	id, err := datadir.Inspect(s.FS(), s.Config.Data)
	return id.FeatureVersion() == feature.Newest, err
}

func (o *operator) partlyRaised() bool {
	return slices.ContainsFunc(o.Nodes(), func(s *Server) bool {
		raised, _ := isRaised(s) // restartAs reports an error
		return raised
	})
}

// checkFeatureVersion fails if a node that answers uses a feature version that a member lacks.
func (o *operator) checkFeatureVersion() error {
	old := slices.IndexFunc(o.Nodes(), isOld)
	for _, s := range o.Nodes() {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		status, err := o.Admin(s).AnyStatus(ctx)
		if cancel(); err == nil && old >= 0 && status.FeatureVersion > o.Plan.FeatureVersion {
			return fmt.Errorf("%s uses the feature version %d, which %s does not support", s, status.FeatureVersion, o.Nodes()[old])
		}
	}
	return nil
}
