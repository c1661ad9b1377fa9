package guard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"ursula/core/httpapi/access/policy"
)

// limitRule is the identity of a [[limit]] across reloads. Rules have no names, so a rule is the same
// as long as it selects the same requests.
type limitRule struct {
	selector string
	position int                          // in the newest file; belongs to Reset
	limit    atomic.Pointer[policy.Limit] // the newest numbers
}

// limitRules has the identity of each limit of a policy.
type limitRules map[*policy.Limit]*limitRule

func selectorOf(l *policy.Limit) string {
	return fmt.Sprintf("%#v %t %t %q", l.Who, l.Public, l.Shared, l.Bucket)
}

// succeed returns the identities of a new policy's limits, which inherit those of old where they can.
// Among several rules with one selector, a rule inherits from the one that is most like it.
func (old limitRules) succeed(limits []*policy.Limit) limitRules {
	free := make(map[string][]*limitRule)
	for _, rule := range slices.SortedFunc(maps.Values(old), func(a, b *limitRule) int { return cmp.Compare(a.position, b.position) }) {
		free[rule.selector] = append(free[rule.selector], rule)
	}
	next := make(limitRules, len(limits))
	for _, alike := range []func(a, b *policy.Limit) bool{sameNumbers, sameKind, func(_, _ *policy.Limit) bool { return true }} {
		for _, l := range limits {
			if next[l] != nil {
				continue
			}
			selector := selectorOf(l)
			if i := slices.IndexFunc(free[selector], func(r *limitRule) bool { return alike(r.limit.Load(), l) }); i >= 0 {
				next[l] = free[selector][i]
				free[selector] = slices.Delete(free[selector], i, i+1)
			}
		}
	}
	for i, l := range limits {
		if next[l] == nil {
			next[l] = &limitRule{selector: selectorOf(l)}
		}
		next[l].position = i
		next[l].limit.Store(l)
	}
	return next
}

func sameNumbers(a, b *policy.Limit) bool {
	return a.Rate == b.Rate && a.Burst == b.Burst && a.Concurrent == b.Concurrent
}

// sameKind reports whether both limit the rate, the concurrent requests, or both.
func sameKind(a, b *policy.Limit) bool {
	return (a.Rate > 0) == (b.Rate > 0) && (a.Concurrent > 0) == (b.Concurrent > 0)
}

// accounts returns the accounts of a principal. A nil principal is a client without a credential.
func (s *state) accounts(p *policy.Principal) (accounts []account) {
	for _, l := range s.rules.Limits(p) {
		a := account{rule: s.limits[l], bucket: l.BucketOf(p)}
		if !l.Shared {
			a.holder = p.Identity()
		}
		accounts = append(accounts, a)
	}
	return accounts
}
