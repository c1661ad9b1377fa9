package policy

import (
	"cmp"
	"fmt"
	"strings"

	"ursula/core/httpapi/access"
)

// Explain adds a reason to err, which Decide has returned for op and name, if the principal has a
// signed URL. The reason is made of the token's claims and the request alone, so it does not reveal
// whether a stream exists.
func (g *Grants) Explain(err error, op access.Operation, name string) error {
	if err == nil || g.scope == nil {
		return err
	}
	granted := describe(cmp.Or(g.scope.Bucket, DefaultBucket)+"/"+g.scope.Stream, g.scope.Prefix)
	if op == access.ReadAll && g.scope.Prefix && name == g.prefix.name+"**" && !g.inPrefix(name) {
		reason := fmt.Sprintf("the signed URL covers whole segments of %s, but the request would also match %.256q: "+
			"list or follow the prefix %.256q instead, with the same token", granted, g.scope.Stream+"x", g.scope.Stream+"/")
		return &access.Uncovered{Err: err, Reason: reason}
	}
	needed := "another kind of credential"
	switch op {
	case access.Read, access.Append, access.Create, access.Delete:
		needed = fmt.Sprintf("%s on %s", op, describe(name, false))
	case access.ReadAll:
		needed = "read on " + describe(strings.TrimSuffix(name, "**"), true)
	}
	reason := fmt.Sprintf("the signed URL grants %s on %s, but the request needs %s", strings.Join(g.scope.May, ", "), granted, needed)
	if g.scope.Prefix && strings.HasPrefix(name, g.prefix.name) && !g.inPrefix(name) {
		reason += "; a signed prefix matches whole segments, so continue it with a slash"
	}
	return &access.Uncovered{Err: err, Reason: reason}
}

// describe names a stream or a prefix as the claims of a signed URL do.
func describe(name string, prefix bool) string {
	bucket, path, _ := strings.Cut(name, "/")
	kind := "stream"
	if prefix {
		kind = "prefix"
	}
	if bucket == DefaultBucket {
		return fmt.Sprintf("the %s %.256q of the built-in bucket", kind, path)
	}
	return fmt.Sprintf("the %s %.256q of the bucket %.256q", kind, path, bucket)
}
