package storecmd

import (
	"context"
	"errors"
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
)

// described is a cluster that can only describe itself.
type described struct {
	repair.Cluster
	as repair.Description
}

func (c described) Describe(context.Context) (repair.Description, error) { return c.as, nil }

func TestAFailedRepairNamesTheMembersThatAreDown(t *testing.T) {
	down := []string{"3"}
	for _, c := range []struct {
		as     repair.Description
		err    error
		advice bool
	}{
		{repair.Description{Unreachable: down}, admin.ErrUnavailable, true},
		{repair.Description{Unreachable: down}, repair.ErrRefused, false},
		{repair.Description{Unreachable: down, Store: objstore.Location{URL: "s3://b/p"}}, admin.ErrUnavailable, false},
		{repair.Description{}, admin.ErrUnavailable, false},
	} {
		err := adviseOnSilentMembers(t.Context(), described{as: c.as}, c.err)
		if !errors.Is(err, c.err) || strings.Contains(err.Error(), "3. Start, remove or replace") != c.advice {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
