package policy

import (
	"cmp"
	"slices"
	"strings"
)

// subscriptionGrant is the permission to use some subscriptions of a bucket.
type subscriptionGrant struct {
	bucket string // a name or anyBucket; in a rule also a variable
	// ids is a subscription id, or an id prefix followed by "*"; in a rule it may begin with a
	// variable.
	ids string
}

// subscriptionGrants returns the permissions for subscriptions that a rule gives. The key
// "subscriptions" is for the built-in bucket whatever the rule's bucket is: it predates
// subscriptions in other buckets, and an upgrade must not widen it.
func (a *Allow) subscriptionGrants() (all []subscriptionGrant) {
	for _, ids := range a.Subscriptions {
		all = append(all, subscriptionGrant{DefaultBucket, ids})
	}
	for _, ids := range a.BucketSubscriptions {
		all = append(all, subscriptionGrant{cmp.Or(a.Bucket, DefaultBucket), ids})
	}
	return all
}

// resolve replaces the variables by the principal's values. It returns false if one is missing or
// unsafe.
func (s subscriptionGrant) resolve(who *Principal) (subscriptionGrant, bool) {
	bucket, hasBucket := streamSet{name: s.bucket}.resolve(who)
	ids, hasIDs := resolveIDPattern(s.ids, who)
	return subscriptionGrant{bucket.name, ids}, hasBucket && hasIDs
}

// Subscriptions returns the subscription ids that the principal may use in a bucket. An entry that
// ends in "*" stands for all ids with that prefix, as in access.Grant.Subscriptions.
func (g *Grants) Subscriptions(bucket string) (ids []string) {
	for _, granted := range g.subscriptions {
		if granted.bucket == bucket || granted.bucket == anyBucket {
			ids = append(ids, granted.ids)
		}
	}
	return ids
}

// maySubscribe reports whether the principal may use a path of the subscription API. To list a
// bucket's subscriptions, the principal needs a permission for at least one id there. To use
// "bucket/__ds/subscriptions/ID" or a path below it, the principal needs a permission for that ID.
func (g *Grants) maySubscribe(name string) bool {
	const subscriptions = controlSegment + "/subscriptions"
	bucket, path, _ := strings.Cut(name, "/")
	known := g.Subscriptions(bucket)
	if path == subscriptions {
		return len(known) > 0
	}
	rest, found := strings.CutPrefix(path, subscriptions+"/")
	id, _, _ := strings.Cut(rest, "/")
	return found && id != "" && slices.ContainsFunc(known, func(pattern string) bool {
		beginning, open := strings.CutSuffix(pattern, "*")
		return id == pattern || open && strings.HasPrefix(id, beginning)
	})
}
