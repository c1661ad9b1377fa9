package policy

import (
	"slices"
	"strings"

	"ursula/core/httpapi/access"
)

// operations is a set of operations on streams.
type operations uint8

const (
	read operations = 1 << iota
	appends
	create
	remove
	manage
	pins  // the rule has pin = true; see Grants.MayPin
	noPin // the rule has pin = false
)

// withPin applies a rule's key "pin", which is nil if omitted.
func (o operations) withPin(pin *bool) operations {
	switch {
	case pin == nil:
		return o
	case *pin:
		return o | pins
	}
	return o | noPin
}

// operation returns the set that contains only op. The set is empty if op does not apply to a
// stream or bucket.
func operation(op access.Operation) operations {
	switch op {
	case access.Read, access.ReadAll:
		return read
	case access.Append:
		return appends
	case access.Create:
		return create
	case access.Delete:
		return remove
	case access.Manage:
		return manage
	}
	return 0
}

type grant struct {
	streamSet
	may operations
}

// Grants are the permissions of one principal.
type Grants struct {
	streams []grant
	public  int // number of leading elements of streams that come from [[public]] rules
	// prefix is set only by a signed URL for a prefix; see Grants.inPrefix.
	prefix        grant
	subscriptions []subscriptionGrant
	administer    bool
	scope         *SignedScope // the claims of a signed URL, or nil

	versions []*Grants // the principal's grants under each element of Rules.versions
}

// Decide returns nil if the principal may perform op on the named resource. The arguments are those
// of access.Policy.Allow.
//
// The error depends on whether the principal may know that the stream exists. A principal with some
// other permission on the stream may know that, and gets access.ErrDenied. Otherwise the error is
// access.ErrHidden. A refused Create, ReadAll or Manage always gets ErrDenied, because that refusal
// reveals nothing about any stream.
func (g *Grants) Decide(op access.Operation, name string) error {
	switch op {
	case access.Administer:
		return allowedIf(g.administer)
	case access.Follow:
		return nil
	case access.Scope:
		return allowedIf(len(g.Subscriptions(bucketOf(name))) > 0)
	case access.Subscribe:
		return allowedIf(g.maySubscribe(name))
	case access.ReadAll:
		if g.scope != nil && !g.scope.Prefix { // even if the stream's name has wildcards
			return access.ErrDenied
		}
	case access.Manage:
		if name == DefaultBucket {
			return allowedIf(g.mayConfigureBuiltIn())
		}
	}
	visible := op == access.Create || op == access.ReadAll || op == access.Manage
	if g.inPrefix(name) {
		return allowedIf(g.prefix.may&operation(op) != 0)
	}
	for _, granted := range g.streams {
		if granted.covers(name) {
			if granted.may&operation(op) != 0 {
				return nil
			}
			visible = true
		}
	}
	if visible || op == access.Append && g.seesTransaction(name) {
		return access.ErrDenied
	}
	return access.ErrHidden
}

// inPrefix reports whether a signed prefix covers a stream or a pattern. It matches whole segments:
// "a/1" covers "a/1" and "a/1/b", but neither "a/10" nor the pattern "a/1**" of a listing.
func (g *Grants) inPrefix(name string) bool {
	rest, found := strings.CutPrefix(name, g.prefix.name)
	return g.prefix.may != 0 && found && (rest == "" || rest[0] == '/' || strings.HasSuffix(g.prefix.name, "/"))
}

// InBucket reports whether the principal has any permission in a bucket, apart from what [[public]]
// rules give to everyone.
func (g *Grants) InBucket(bucket string) bool {
	return anyInBucket(bucket, g.prefix) || anyInBucket(bucket, g.streams[g.public:]...) || len(g.Subscriptions(bucket)) > 0
}

func anyInBucket(bucket string, grants ...grant) bool {
	return slices.ContainsFunc(grants, func(granted grant) bool {
		of := bucketOf(granted.name)
		return granted.may != 0 && (of == bucket || of == anyBucket)
	})
}

// MayPin reports whether a principal that may read a stream may also pin it with a fork. That needs
// one of these:
//   - a rule that allows the read, and has pin = true;
//   - the permission to append to the stream or to delete it, unless rules allow the read and all
//     of them have pin = false.
//
// public holds the [[public]] grants, which g does not include for a signed URL.
func (g *Grants) MayPin(name string, public *Grants) bool {
	// In a public bucket, dropping a rule would lift its restriction.
	for i, version := range g.versions {
		if !version.MayPin(name, public.versions[i]) {
			return false
		}
	}
	restricted, unrestricted := false, g.Signed() && g.Decide(access.Read, name) == nil
	for _, granted := range slices.Concat(g.streams, public.streams) {
		switch {
		case granted.may&read == 0 || !granted.covers(name):
		case granted.may&pins != 0:
			return true
		case granted.may&noPin != 0:
			restricted = true
		default:
			unrestricted = true
		}
	}
	writes := g.Decide(access.Append, name) == nil || g.Decide(access.Delete, name) == nil
	return writes && (unrestricted || !restricted)
}

// seesTransaction reports whether the principal may know that a transaction endpoint exists. If so,
// a refused request gets 403 instead of 404. Both of these must hold:
//   - The name has the form "bucket/key/$transaction", where key is the first path segment of the
//     streams it writes.
//   - The principal has a permission on some stream below "bucket/key/".
func (g *Grants) seesTransaction(name string) bool {
	key, found := strings.CutSuffix(name, "/$transaction")
	if !found || bucketOf(name) == DefaultBucket {
		return false
	}
	inAnyBucket := anyBucket + key[len(bucketOf(key)):]
	isBelow := func(granted grant) bool {
		return strings.HasPrefix(granted.name, key+"/") || strings.HasPrefix(granted.name, inAnyBucket+"/")
	}
	return isBelow(g.prefix) || slices.ContainsFunc(g.streams, isBelow)
}

// mayConfigureBuiltIn reports whether the principal may change the settings of the built-in bucket.
// These settings can make all streams in that bucket public, or trim them. The principal needs one
// of these:
//   - the permission to manage the built-in bucket, from a rule that names that bucket;
//   - the permission to manage all buckets, and also to read and delete the built-in bucket's
//     streams.
//
// Managing all buckets is not enough by itself. That permission gives no access to the built-in
// bucket's streams, which settings could delete or publish.
func (g *Grants) mayConfigureBuiltIn() bool {
	var may operations
	for _, granted := range g.streams {
		if !granted.covers(DefaultBucket) {
			continue
		}
		if granted.name == DefaultBucket && granted.may&manage != 0 {
			return true
		}
		may |= granted.may
	}
	const needed = manage | read | remove
	return may&needed == needed
}

func allowedIf(allowed bool) error {
	if allowed {
		return nil
	}
	return access.ErrDenied
}
