// Package policy decides who may do what. It uses only the rules of a policy file and the principal
// (the authenticated client), and needs no clock, request or network.
//
// Parse reads the rules. Rules.Grants selects those that apply to a principal, once for each
// credential. Grants.Decide then answers for each request.
//
// This package takes resource names in the same form as access.Policy does: already
// percent-decoded. It compares them byte by byte. Stream names have no empty, "." or ".." segments,
// so each stream has only one spelling. A client therefore cannot bypass a rule for a path prefix
// by spelling a name differently.
package policy

import (
	"cmp"
	"strings"

	"ursula/core/httpapi/access"
)

// Rules are the parsed content of a policy file. A Rules value is immutable.
type Rules struct {
	public []grant
	allow  []allowRule
	limits []Limit

	versions []*Rules // the operands, if these rules come from Intersect

	administered bool
	warnings     []string
}

// allowRule is an [[allow]] rule of the policy file (type Allow), in its validated and parsed form.
type allowRule struct {
	who           Who
	streams       []grant
	subscriptions []subscriptionGrant
	administer    bool
}

// Default returns the rules for a server without a policy file. They allow every authenticated
// client to do everything with streams, buckets and subscriptions.
func Default() *Rules {
	all := []grant{{streamSet{anyBucket, true}, read | appends | create | remove | manage}}
	return &Rules{allow: []allowRule{{who: Who{Subject: Everyone}, streams: all, subscriptions: []subscriptionGrant{{anyBucket, "*"}}}}}
}

// Administered reports whether at least one rule grants access to the admin port. If none does, the
// port is open to anyone who can reach it.
func (r *Rules) Administered() bool { return r.administered }

// Publishes reports whether a [[public]] rule applies to a bucket.
func (r *Rules) Publishes(bucket string) bool { return anyInBucket(bucket, r.public...) }

// Grants returns what a principal may do. A nil principal is a client without a credential.
func (r *Rules) Grants(who *Principal) *Grants {
	g := &Grants{}
	for _, version := range r.versions {
		g.versions = append(g.versions, version.Grants(who))
	}
	if who != nil {
		g.scope = who.Scope
	}
	if who != nil && who.Scope != nil && who.Scope.Prefix {
		grants := who.Scope.grants()
		g.prefix, g.streams = grants[0], grants[1:]
		return g
	}
	if who != nil && who.Scope != nil {
		g.streams = who.Scope.grants()
		return g
	}
	g.streams, g.public = append(g.streams, r.public...), len(r.public)
	for i := range r.allow {
		if rule := &r.allow[i]; who != nil && rule.who.matches(who) {
			g.add(rule, who)
		}
	}
	return g
}

func (g *Grants) add(rule *allowRule, who *Principal) {
	for _, granted := range rule.streams {
		if p, ok := granted.resolve(who); ok {
			g.streams = append(g.streams, grant{p, granted.may})
		}
	}
	for _, granted := range rule.subscriptions {
		if resolved, ok := granted.resolve(who); ok {
			g.subscriptions = append(g.subscriptions, resolved)
		}
	}
	g.administer = g.administer || rule.administer
}

// Limits returns the limits that apply to a principal. A nil principal is a client without a
// credential.
func (r *Rules) Limits(who *Principal) (limits []*Limit) {
	for i := range r.limits {
		l := &r.limits[i]
		if who == nil && l.Public || who != nil && !l.Public && l.matches(who) {
			limits = append(limits, l)
		}
	}
	return limits
}

// Public lets everyone read streams without a credential.
type Public struct {
	Bucket  string   `toml:"bucket"`
	Streams []string `toml:"streams"`
	Pin     *bool    `toml:"pin"` // see Allow.Pin
}

// Allow lets principals do something.
type Allow struct {
	Who
	May     []string `toml:"may"`
	Bucket  string   `toml:"bucket"`
	Streams []string `toml:"streams"`
	// Subscriptions applies to the built-in bucket, whatever Bucket is.
	Subscriptions []string `toml:"subscriptions"`

	BucketSubscriptions []string `toml:"bucket-subscriptions"` // subscriptions in Bucket

	// Pin says whether read allows forks that pin their source's name and bytes. If it is nil, that
	// depends on the other permissions (see Grants.MayPin).
	Pin *bool `toml:"pin"`
}

// Limit is a [[limit]] rule of the policy file. It limits the request rate, the concurrent requests
// and the followed streams of the clients that it selects.
type Limit struct {
	Who
	// Public selects the requests without a credential, which share a budget.
	Public bool `toml:"public"`
	// Bucket is the bucket to limit (see BucketOf). If it is empty, all buckets share one budget.
	Bucket string `toml:"bucket"`
	// Shared selects one budget for all matching principals, instead of one for each subject.
	Shared bool    `toml:"shared"`
	Rate   float64 `toml:"requests-per-second"` // 0: unlimited
	// Burst is the largest burst of requests. The default is one second's worth.
	Burst int `toml:"burst"`
	// Concurrent limits the requests in progress, including live reads. Zero means unlimited.
	Concurrent int `toml:"concurrent"`
	// Followed limits the streams followed at a time by list or prefix (a prefix counts as one).
	// Zero means unlimited.
	Followed int `toml:"followed-streams"`
}

// SignedScope holds the permissions of a signed URL. The URL's holder may do only what these fields
// allow.
type SignedScope struct {
	Bucket string // "" is the default bucket
	// Stream is the path in the bucket, with the affinity key (the first of two segments) if there
	// is one.
	Stream string
	Prefix bool // Stream is a prefix of whole segments, without a trailing "*"
	May    []string
}

// grants converts the permissions of a signed URL into the form that Grants holds. The first item
// of the result is for the URL's stream or prefix.
//
// There is a second item if the URL allows appends and its path has an affinity key. That item
// allows a POST to the key's transaction endpoint, "bucket/key/$transaction". This gives no access
// to other streams, because each operation in a transaction is authorized separately for its own
// stream.
func (o *SignedScope) grants() []grant {
	var may operations
	for _, word := range o.May {
		may |= operation(access.Operation(word))
	}
	bucket := cmp.Or(o.Bucket, DefaultBucket)
	grants := []grant{{streamSet{name: bucket + "/" + o.Stream}, may}}
	if key, _, affine := strings.Cut(o.Stream, "/"); affine && bucket != DefaultBucket && may&appends != 0 {
		grants = append(grants, grant{streamSet{name: bucket + "/" + key + "/$transaction"}, appends})
	}
	return grants
}

// Signed reports whether the permissions in g come from a signed URL.
func (g *Grants) Signed() bool { return g.scope != nil }

// EachBucket is the value of Limit.Bucket for a limit that has a separate budget for each bucket.
const EachBucket = anyBucket

// BucketOf returns the bucket whose requests count against the limit for the given principal, which
// may be nil. The result is one of:
//   - a bucket name;
//   - EachBucket, if every bucket has its own budget;
//   - "", if all buckets share one budget.
//
// l.Bucket may be a variable such as {claims.tenant}. If the principal has no value for it,
// BucketOf returns the variable unexpanded, which matches no bucket.
func (l *Limit) BucketOf(who *Principal) string {
	if who == nil {
		return l.Bucket
	}
	if p, ok := (streamSet{name: l.Bucket}).resolve(who); ok {
		return p.name
	}
	return l.Bucket
}

// AllLimits returns the limits of all principals, in the order of the file.
func (r *Rules) AllLimits() []*Limit {
	all := make([]*Limit, len(r.limits))
	for i := range r.limits {
		all[i] = &r.limits[i]
	}
	return all
}
