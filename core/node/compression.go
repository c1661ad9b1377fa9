package node

import (
	"ursula/core/base/feature"
)

// Compression says whether a node compresses the cold objects that it writes.
type Compression int

const (
	// CompressOn compresses in each group that has reached feature.Index.
	CompressOn Compression = iota
	// CompressOff never compresses.
	CompressOff
)

// compression returns the flusher's cold.Options.Compress.
func (s *objectStore) compression(o *Options) func(group uint32) bool {
	on := o.Compression == CompressOn
	return func(group uint32) bool {
		c := s.get(group)
		return on && c != nil && c.g.FeatureVersion() >= feature.Index
	}
}
