package restore

import (
	"cmp"
	"strings"

	"ursula/core/cold"
	"ursula/core/cold/fence"
	"ursula/core/cold/manifest"
	"ursula/core/routing"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// restoreMetadata removes the old cluster's entries, such as its members and secret, and adjusts
// subscriptions to the restored streams. notes has the notes of the new store's backups, by group.
func restoreMetadata(
	groups []*stream.Machine, slots *routing.Map, notes map[int][]cold.BackupNote, id manifest.StoreIdentity, now int64,
) error {
	find := func(name stream.Name) (stream.Info, error) { return groups[slots.Group(name)].Stat(name, now) }
	for g, m := range groups {
		var batch stream.MetadataBatch
		var failed error
		m.EachMetadata("", func(key string, value []byte, _ uint64) bool {
			if strings.HasPrefix(key, "cluster/") || strings.HasPrefix(key, cold.BackupNotes) || subscription.LostInRestore(key) {
				batch.Sets = append(batch.Sets, stream.MetadataSet{Key: key})
				return true
			}
			changed, err := subscription.Restore(key, value, find)
			if changed != nil {
				batch.Sets = append(batch.Sets, stream.MetadataSet{Key: key, Value: changed})
			}
			failed = err
			return err == nil
		})
		if failed != nil {
			return failed
		}
		if g == 0 {
			entries, err := storeEntries(slots, id)
			if err != nil {
				return err
			}
			batch.Sets = append(batch.Sets, entries...)
		}
		var kept stream.MetadataBatch
		for _, n := range notes[g] {
			kept.Sets = append(kept.Sets, n.Entry())
		}
		for _, c := range []stream.Command{{Metadata: &batch}, {Metadata: &kept}} {
			c.Op, c.Now = stream.OpMetadata, now
			if r, _ := m.Apply(&c, nil); r.Err != nil {
				return r.Err
			}
		}
	}
	return nil
}

// storeEntries returns the entries of group 0 with the store's identity and, if groups were split,
// the slot map.
func storeEntries(slots *routing.Map, id manifest.StoreIdentity) ([]stream.MetadataSet, error) {
	entries := []stream.MetadataSet{fence.IdentityEntry(id)}
	if slots.Groups() == id.Groups {
		return entries, nil
	}
	record, err := slots.Encode()
	return append(entries, stream.MetadataSet{Key: routing.RecordKey, Value: record}), err
}

// restoreBuckets reconciles buckets with streams, since group 0, which lists the buckets, was saved
// at another time than the other groups. A bucket that it lacks is recreated if it has streams.
// Otherwise its creation fences are removed, so that no group creates streams in it.
func restoreBuckets(groups []*stream.Machine, now int64) error {
	streams := make(map[string]int64) // by bucket
	for _, m := range groups {
		m.EachMetadata(stream.FencePrefix, func(key string, _ []byte, _ uint64) bool {
			// The entry with an empty name covers the deleted buckets.
			if bucket := key[len(stream.FencePrefix):]; bucket != "" && key != stream.BuiltInConfigured {
				streams[bucket] += m.BucketUsage(bucket, now).Streams
			}
			return true
		})
	}
	for bucket, n := range streams {
		entry := namespace.Restored(bucket, cmp.Or(subscription.BucketCreated(groups, bucket), now), now)
		_, version := groups[0].Metadata(entry.Key)
		var err error
		switch {
		case version != 0:
		case n > 0:
			err = setEntry(groups[:1], entry, now)
		default:
			err = setEntry(groups, stream.MetadataSet{Key: stream.FencePrefix + bucket}, now)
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
