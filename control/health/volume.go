package health

import (
	"fmt"

	"ursula/control/placement"
)

// The fractions of a volume that one journal segment of every shard, and the hot bytes, may take.
// A journal needs several segments to work with, and hot bytes are written to it, to Raft snapshots
// and to cold objects before the first of these can be deleted.
const (
	segmentShare = 32
	hotShare     = 4
	minSegment   = 1 << 20
)

const (
	// volumePerStream gives the number of streams that a node takes by default, however large their
	// entries are. It takes more while their index has room (see node.Options.StreamsFollowDisk).
	volumePerStream = 2 << 10
	// minStreams is the default limit on small volumes, and for engines that keep all streams in
	// memory.
	minStreams = 1_000_000
)

// Disk is a file system of a known size.
type Disk interface {
	MkdirAll(dir string) error
	Free(dir string) (bytes int64, err error)
	Volume(dir string) (bytes int64, err error)
}

// Volume returns the size and free space of the volume that holds dir. What is unknown is zero.
func Volume(d Disk, dir string) (v placement.Volume) {
	v.Free, _ = d.Free(dir)
	v.Size, _ = d.Volume(dir)
	return v
}

// DefaultMaxStreams returns how many streams a node takes at least by default, given the size of
// its volume. That is 0 for an engine without an index.
func DefaultMaxStreams(volume int64) int { return int(max(minStreams, volume/volumePerStream)) }

// Sizes are the settings that depend on the size of the data directory's volume.
type Sizes struct {
	SegmentBytes, HotBytes int64
	Shards                 int
}

// FitVolume creates dir, and reduces the sizes if its volume is small. It refuses a volume on which
// no journal can work.
func FitVolume(d Disk, dir string, s Sizes) (Sizes, error) {
	if err := d.MkdirAll(dir); err != nil {
		return s, fmt.Errorf("data directory: %w", err)
	}
	volume, err := d.Volume(dir)
	if err != nil {
		return s, fmt.Errorf("size of the volume of %s: %w", dir, err)
	}
	if volume < segmentShare*minSegment {
		return s, fmt.Errorf("the volume of %s has %d MiB and needs at least %d: choose another --data",
			dir, volume>>20, segmentShare*minSegment>>20)
	}
	segments := volume / segmentShare // total for all shards
	return Sizes{
		SegmentBytes: min(s.SegmentBytes, segments/minSegment*minSegment),
		HotBytes:     min(s.HotBytes, volume/hotShare),
		Shards:       int(max(1, min(int64(s.Shards), segments/s.SegmentBytes))),
	}, nil
}
