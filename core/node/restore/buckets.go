package restore

import (
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// restoreBuckets has the buckets fit the streams: group 0, which knows the buckets, is of another moment than the other groups. A bucket
// that it lacks is back if there are streams in it. Otherwise no group makes any there.
func restoreBuckets(groups []*stream.Machine, now int64) error {
	streams := make(map[string]int64) // by bucket
	for _, m := range groups {
		m.EachMetadata(stream.Gates, func(key string, _ []byte, _ uint64) bool {
			if bucket := key[len(stream.Gates):]; bucket != "" && key != stream.BuiltInConfigured { // "" is about the deleted ones
				streams[bucket] += m.BucketUsage(bucket, now).Streams
			}
			return true
		})
	}
	for bucket, n := range streams {
		entry := namespace.Restored(bucket, now)
		_, version := groups[0].Metadata(entry.Key)
		var err error
		switch {
		case version != 0:
		case n > 0:
			err = setEntry(groups[:1], entry, now)
		default:
			err = setEntry(groups, stream.MetadataSet{Key: stream.Gates + bucket}, now)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func setEntry(groups []*stream.Machine, entry stream.MetadataSet, now int64) error {
	for _, m := range groups {
		c := stream.Command{Op: stream.OpMetadata, Now: now, Metadata: &stream.MetadataBatch{Sets: []stream.MetadataSet{entry}}}
		if r, _ := m.Apply(&c, nil); r.Err != nil {
			return r.Err
		}
	}
	return nil
}
