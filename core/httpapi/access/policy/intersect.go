package policy

import (
	"fmt"
	"slices"
)

// Intersect returns the grants that both r and other make to the same clients for the same names.
// The result has the limits of r, and restricts the admin port if either does.
func (r *Rules) Intersect(other *Rules) *Rules {
	key := func(rule allowRule) string { return fmt.Sprintf("%#v", rule.who) }
	granted := make(map[string]allowRule)
	for _, rule := range other.allow {
		sum := granted[key(rule)]
		sum.streams = append(sum.streams, rule.streams...)
		sum.subscriptions = append(sum.subscriptions, rule.subscriptions...)
		sum.administer = sum.administer || rule.administer
		granted[key(rule)] = sum
	}
	both := *r
	both.versions = []*Rules{r, other}
	both.public, both.allow, both.administered = intersectGrants(r.public, other.public), nil, r.administered || other.administered
	for _, rule := range r.allow {
		still := granted[key(rule)]
		rule.streams = intersectGrants(rule.streams, still.streams)
		rule.subscriptions = slices.DeleteFunc(slices.Clone(rule.subscriptions), func(s subscriptionGrant) bool {
			return !slices.Contains(still.subscriptions, s)
		})
		rule.administer = rule.administer && still.administer
		both.allow = append(both.allow, rule)
	}
	return &both
}

func intersectGrants(a, b []grant) (both []grant) {
	may := make(map[streamSet]operations)
	for _, granted := range b {
		may[granted.streamSet] |= granted.may
	}
	for _, granted := range a {
		// Grants.MayPin checks noPin in each of Rules.versions.
		granted.may &= may[granted.streamSet] &^ noPin
		if granted.may != 0 {
			both = append(both, granted)
		}
	}
	return both
}
