package rollout_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/base/feature"
)

func TestNoNodeOfAnOlderClusterIsStopped(t *testing.T) {
	for name, begin := range map[string]func(*testing.T) *fleet{
		"a new plan": func(t *testing.T) *fleet {
			f := newFleet(t)
			f.plan("start {id}")
			return f
		},
		"a resumed plan": drained,
	} {
		synctest.Test(t, func(t *testing.T) {
			f := begin(t)
			f.featureVersion, f.actions = feature.Oldest-1, 0
			if err := f.run(); err == nil || !strings.Contains(err.Error(), "feature version 8") || f.actions > 0 {
				t.Errorf("%s: got the error %v after %d actions, want a refusal before any", name, err, f.actions)
			}
		})
	}
}
