package node

import (
	"ursula/core/base/feature"
)

// Compression says whether a node compresses the cold objects that it writes.
type Compression int

const (
	// CompressAuto compresses unless an earlier release created the cluster or its object store.
	// Its edges and Lambda functions may still run, and they read cold objects themselves.
	CompressAuto Compression = iota
	// CompressOn compresses as soon as all members can read the result.
	CompressOn
	// CompressOff never compresses.
	CompressOff
)

// compression returns the flusher's cold.Options.Compress.
func (s *objectStore) compression(o *Options) func(group uint32) bool {
	mode, cluster := o.Compression, o.Cluster
	allowed := func() bool {
		if mode != CompressAuto {
			return mode == CompressOn
		}
		// Lambda functions read a store with a manifest, also that of a standalone node. Edges read
		// any store of a cluster.
		return (s.roots == nil || s.Identity.Known().Compress) && (cluster == nil || cluster.Compress == nil || cluster.Compress())
	}
	return func(group uint32) bool {
		c := s.get(group)
		return c != nil && c.g.FeatureVersion() >= feature.Index && allowed()
	}
}
