package policy

import (
	"cmp"
	"strings"

	"ursula/core/httpapi/access"
)

// Only is what a signed URL permits.
type Only struct {
	Bucket string // "" is the default bucket
	Stream string // path in the bucket, with the affinity key if there is one
	May    []string
}

// grants returns the permissions for the stream. The right to append to a stream below an affinity key includes
// starting a transaction on that key; each operation of the transaction is still checked against the stream.
func (o *Only) grants() []grant {
	var may operations
	for _, word := range o.May {
		may |= operation(access.Operation(word))
	}
	bucket := cmp.Or(o.Bucket, DefaultBucket)
	grants := []grant{{place{name: bucket + "/" + o.Stream}, may}}
	if key, _, affine := strings.Cut(o.Stream, "/"); affine && bucket != DefaultBucket && may&appends != 0 {
		grants = append(grants, grant{place{name: bucket + "/" + key + "/$transaction"}, appends})
	}
	return grants
}

// Signed reports whether these are the grants of a signed URL.
func (g *Grants) Signed() bool { return g.single }
