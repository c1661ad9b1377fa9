package policy

import (
	"fmt"
	"strings"
)

// DefaultBucket is the bucket of streams below /v1/stream/.
const DefaultBucket = "v1"

// below is the last segment of a place that means "this and everything below".
const below = "**"

// anyBucket is the bucket of rules that hold in each one.
const anyBucket = "*"

// place is a stream, or a tree of streams.
type place struct {
	name string // "bucket/path", or "bucket" for all of it; the bucket may be anyBucket
	tree bool
}

// covers reports whether a stream is in the place. For a pattern it reports whether all
// streams that the pattern matches are: wildcards are whole segments, and places have none.
func (p place) covers(name string) bool {
	place := p.name
	if below, found := strings.CutPrefix(place, anyBucket); found {
		place, name = below, name[len(bucketOf(name)):]
	}
	rest, found := strings.CutPrefix(name, place)
	return found && (rest == "" || p.tree && rest[0] == '/')
}

func bucketOf(name string) string {
	bucket, _, _ := strings.Cut(name, "/")
	return bucket
}

// parsePlace reads "a/b" or "a/b/**" or "**". Variables stay as they are.
func parsePlace(bucket, text string) (place, error) {
	if bucket == "" {
		bucket = DefaultBucket
	}
	path, tree := strings.CutSuffix("/"+text, "/"+below)
	for _, segment := range segments(path)[1:] {
		if isVariable(segment) {
			continue
		}
		if segment == "" {
			return place{}, fmt.Errorf("%q: no stream has an empty segment; a/** is everything below a", text)
		}
		if strings.Contains(segment, "*") {
			return place{}, fmt.Errorf("%q: the only wildcard is ** as the last segment, for everything below", text)
		}
		if segment == "." || segment == ".." {
			return place{}, fmt.Errorf("%q: no stream has the segment %q", text, segment)
		}
		if strings.Contains(segment, open) {
			return place{}, fmt.Errorf("%q: %q is neither {subject} nor {claims.NAME}", text, segment)
		}
	}
	return place{bucket + path, tree}, nil
}
