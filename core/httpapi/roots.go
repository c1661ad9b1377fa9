package httpapi

import (
	"strings"

	"ursula/core/stream"
)

// A root is a URL path below which one bucket serves the whole protocol: streams with paths of any
// depth, and __ds. Every bucket has the root that RootOf returns. The built-in bucket also has Root
// and AliasRoot.

// AliasRoot is another root of the built-in bucket. The Durable Streams project's durable proxy
// hard-codes this path.
const AliasRoot = "/v1/streams/"

// The parts of a bucket's root before and after its name.
const (
	rootPrefix = "/v1/buckets/"
	rootSuffix = "/stream/"
)

// RootOf returns the root that contains a bucket's name. It ends with a slash.
func RootOf(bucket string) string { return rootPrefix + bucket + rootSuffix }

// CutRoot splits a percent-decoded URL path into a root, the root's bucket, and the rest. It does
// not validate the bucket's name.
func CutRoot(path string) (root, bucket, below string, found bool) {
	for _, root := range [...]string{Root, AliasRoot} {
		if below, found := strings.CutPrefix(path, root); found {
			return root, stream.DefaultBucket, below, true
		}
	}
	rest, named := strings.CutPrefix(path, rootPrefix)
	bucket, _, _ = strings.Cut(rest, "/")
	if below, found = strings.CutPrefix(rest[len(bucket):], rootSuffix); !named || !found {
		return "", "", "", false
	}
	return path[:len(path)-len(below)], bucket, below, true
}
