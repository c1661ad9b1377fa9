package server

import (
	"fmt"

	"ursula/cmd/ursula/config"
	"ursula/control/placement/place"
	"ursula/core/node"
)

// The shares of a volume that a segment of each shard, and the recent bytes, may take. A journal
// needs some segments to work with, and recent bytes are written to it, to snapshots and to
// cold objects before the first of these can go.
const (
	segmentShare = 32
	hotShare     = 4
	leastSegment = 1 << 20
)

// volume tells people how much room the data directory has. What the system does not say is zero.
func (s *Server) volume() (v place.Volume) {
	v.Free, _ = s.env.FS.Free(s.config.Data)
	v.Size, _ = s.env.FS.Volume(s.config.Data)
	return v
}

// fitVolume makes the sizes in the configuration smaller, and the shards fewer, where the
// volume that holds the data is small. It refuses one on which no journal can work.
func (s *Server) fitVolume() error {
	c := &s.config
	if c.Engine != node.RaftWAL {
		return nil
	}
	files := s.env.FS
	if err := files.MkdirAll(c.Data); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	volume, err := files.Volume(c.Data)
	if err != nil {
		return fmt.Errorf("size of the volume of %s: %w", c.Data, err)
	}
	fitted, shards, err := fit(*c, volume, s.env.Shards)
	if err != nil {
		return err
	}
	if fitted != *c {
		s.log.Info("segment-bytes and hot-bytes are smaller than configured, because the volume is small",
			"volume_mib", volume>>20, "segment_bytes", fitted.SegmentBytes, "hot_bytes", fitted.Hot.Bytes)
	}
	*c, s.shards = fitted, shards
	return nil
}

// fit returns c and the number of shards for a volume of so many bytes.
func fit(c config.Config, volume int64, shards int) (config.Config, int, error) {
	if volume < segmentShare*leastSegment {
		return c, 0, fmt.Errorf("the volume of %s has %d MiB and needs at least %d: choose another --data",
			c.Data, volume>>20, segmentShare*leastSegment>>20)
	}
	segments := volume / segmentShare // of all shards
	shards = int(max(1, min(int64(shards), segments/c.SegmentBytes)))
	c.SegmentBytes = min(c.SegmentBytes, segments/leastSegment*leastSegment)
	c.Hot.Bytes = min(c.Hot.Bytes, volume/hotShare)
	return c, shards, nil
}
