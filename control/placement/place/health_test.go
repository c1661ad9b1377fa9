package place_test

import (
	"encoding/json"
	"testing"

	"ursula/control/placement/place"
)

// TestEarlierReleasesSeeAnAvoidedMemberAsUnfit keeps their balancing from undoing a hand-off.
func TestEarlierReleasesSeeAnAvoidedMemberAsUnfit(t *testing.T) {
	for _, row := range []struct {
		store       string
		state       place.StoreState
		unfit, seen string
	}{
		{"s3://bucket", place.StoreFailing, "", place.StoreUnfit},
		{"s3://bucket", place.StoreRecovering, "", place.StoreUnfit},
		{"s3://bucket", place.StoreFailing, "disk is full", "disk is full"},
		{"s3://bucket", place.StoreVerified, "", ""},
		{"", place.StoreFailing, "", ""},
	} {
		data, err := place.Report{Unfit: row.unfit, Cold: place.Cold{Store: row.store}, Health: place.Health{Store: row.state}}.Encode()
		if err != nil {
			t.Fatal(err)
		}
		var earlier struct{ Unfit string }
		if err := json.Unmarshal(data, &earlier); err != nil || earlier.Unfit != row.seen {
			t.Errorf("%+v: an earlier release reads %q, %v", row, earlier.Unfit, err)
		}
		if r, err := place.DecodeReport(data); err != nil || r.Unfit != row.unfit || r.Health.Store != row.state {
			t.Errorf("%+v: this release reads %+v, %v", row, r, err)
		}
	}
}
