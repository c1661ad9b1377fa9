package policy

import (
	"cmp"
	"fmt"
	"slices"
)

// Intersect returns the grants that both r and other make to the same clients for the same names.
// The result has the limits of r, and restricts the admin port if either does.
func (r *Rules) Intersect(other *Rules) *Rules {
	key := func(rule allowRule) string { return fmt.Sprintf("%#v", rule.who) }
	granted := make(map[string]*grantIndex)
	for _, rule := range other.allow {
		who := key(rule)
		if granted[who] == nil {
			granted[who] = newGrantIndex()
		}
		granted[who].add(rule)
	}
	public := newGrantIndex()
	public.add(allowRule{streams: other.public})
	both := *r
	both.versions = []*Rules{r, other}
	both.public, both.allow, both.administered = public.restrict(r.public), nil, r.administered || other.administered
	for _, rule := range r.allow {
		still := cmp.Or(granted[key(rule)], new(grantIndex))
		rule.streams = still.restrict(rule.streams)
		rule.subscriptions = slices.DeleteFunc(slices.Clone(rule.subscriptions), func(s subscriptionGrant) bool {
			return !still.subscriptions[s]
		})
		rule.administer = rule.administer && still.administer
		both.allow = append(both.allow, rule)
	}
	return &both
}

// grantIndex is the sum of several rules.
type grantIndex struct {
	streams       map[streamSet]operations
	subscriptions map[subscriptionGrant]bool
	administer    bool
}

func newGrantIndex() *grantIndex {
	return &grantIndex{streams: map[streamSet]operations{}, subscriptions: map[subscriptionGrant]bool{}}
}

func (x *grantIndex) add(rule allowRule) {
	for _, granted := range rule.streams {
		x.streams[granted.streamSet] |= granted.may
	}
	for _, granted := range rule.subscriptions {
		x.subscriptions[granted] = true
	}
	x.administer = x.administer || rule.administer
}

// restrict returns the part of some grants that the index has too.
func (x *grantIndex) restrict(grants []grant) (both []grant) {
	for _, granted := range grants {
		// Grants.MayPin checks noPin in each of Rules.versions.
		granted.may &= x.streams[granted.streamSet] &^ noPin
		if granted.may != 0 {
			both = append(both, granted)
		}
	}
	return both
}
