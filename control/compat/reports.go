package compat

import (
	"cmp"

	"ursula/control/placement"
)

// storeUnfit stands in for a placement.Health, which release 0.2 ignores. Without it, that release
// would hand leaderships back to a member that has just given them away.
const storeUnfit = "its object store fails or has just recovered"

// Report returns a member's report as it is sent to others.
func Report(r placement.Report) placement.Report {
	if r.Health.Unfit == "" && placement.Avoided(r.Cold, r.Health) {
		r.Health.Unfit = storeUnfit
	}
	return r
}

// Health returns a member's health as it was received, without what Report has added. A node of
// release 0.2 repeats that text in the cluster's status, and drops the state of the store.
func Health(h placement.Health) placement.Health {
	if h.Unfit == storeUnfit {
		h.Unfit, h.Store = "", cmp.Or(h.Store, placement.StoreRecovering)
	}
	return h
}
