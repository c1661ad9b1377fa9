package reconciler

import (
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/placement/place"
)

// records are what the cluster wants, as far as this node knows.
type records struct {
	list      membership.List
	placement placement.Placement
}

func (k *Reconciler) records() records { return records{k.Members.List(), k.Members.Placement()} }

// upToDate says that nobody knows a newer version.
func (r records) upToDate(reports map[string]place.Report) bool {
	for _, report := range reports {
		if report.MemberList > r.list.Version || report.Placement > r.placement.Version {
			return false
		}
	}
	return true
}

// agreed says that all who lead go by these very versions. What their groups have reached
// then stays so: nobody adds anew what is not wanted any more.
func (r records) agreed(reports map[string]place.Report) bool {
	for _, report := range reports {
		if len(report.Led) > 0 && (report.MemberList != r.list.Version || report.Placement != r.placement.Version) {
			return false
		}
	}
	return r.upToDate(reports)
}
