package httpapi

import (
	"errors"
	"fmt"
	"strings"

	"ursula/core/base/feature"
	"ursula/core/store"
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

const afterUpgrade = "once all nodes of the cluster run a release with feature version %d"

var (
	errDeepTooEarly    = store.Unavailable(fmt.Sprintf("paths of more than two segments in a bucket work "+afterUpgrade, feature.Applications))
	errControlTooEarly = store.Unavailable(fmt.Sprintf("subscriptions outside "+Root+" work "+afterUpgrade, feature.Applications))
)

// checkDepth rejects a deep name (see stream.Name.IsDeep) until all members support it. Older
// members would route it to the wrong group.
func checkDepth(name stream.Name, featureVersion func() uint64) error {
	if name.IsDeep() && featureVersion() < feature.Applications {
		return errDeepTooEarly
	}
	return nil
}

// isUnknownToEarlierNode reports whether err comes from an older node that routes a deep name to a
// different group. No such stream can exist while that node is a member.
func isUnknownToEarlierNode(name stream.Name, err error, featureVersion func() uint64) bool {
	return errors.Is(err, stream.ErrMoved) && checkDepth(name, featureVersion) != nil
}

// checkFeatureVersion rejects a URL that needs a higher feature version than the cluster has.
// Subscription requests are forwarded with their path, and workers may call back any member, so all
// members must support the request's root.
func (h *Handler) checkFeatureVersion(t target) error {
	switch {
	case h.elsewhere != nil:
		// A forwarding server may not know the feature version, and forwards reads of streams that
		// it cannot find.
		return nil
	case t.part == reserved && t.root != Root && h.featureVersion() < feature.Applications:
		return errControlTooEarly
	}
	return checkDepth(t.name, h.featureVersion)
}
