package stream

import (
	"bytes"
	"fmt"
	"sort"
	"strings"
)

// Metadata entries are small versioned values that other parts of the server keep in the group's
// replicated state: subscriptions, their cursors, signing keys. The machine provides atomic
// compare-and-set, and does not interpret the values. Each key has a "home", a string that is
// hashed to a slot (see HomeOf). The entry is stored in the group that owns this slot.

// HomeOf returns the home of a metadata key: the string that is hashed to select its slot. Entries
// with the same home are always in the same group. The home is "" for entries about the group
// itself or the cluster, which a split does not move. This mapping is part of the data format.
func HomeOf(key string) string {
	kind, rest, _ := strings.Cut(key, "/")
	switch kind {
	case "sub", "__ds": // a subscription; signing keys
		return key
	case "link", "finished":
		// These are a subscription's state for one stream, and its record of finished streams.
		id, _, _ := strings.Cut(rest, "/")
		return "sub/" + id
	}
	return ""
}

// SubscriptionID returns the id under which a bucket's subscription is known in the whole cluster,
// and in metadata keys. local is the id that clients use. A valid one has no space, so a space can
// separate it from the bucket's name, which is left out for the built-in bucket. An invalid one
// never yields the id of another bucket's subscription. This mapping is part of the data format.
func SubscriptionID(bucket, local string) string {
	if bucket == DefaultBucket && !strings.Contains(local, " ") {
		return local
	}
	return bucket + " " + local
}

// CutSubscriptionID undoes SubscriptionID.
func CutSubscriptionID(id string) (bucket, local string) {
	if bucket, local, found := strings.Cut(id, " "); found {
		return bucket, local
	}
	return DefaultBucket, id
}

// inEachGroup reports whether the key is one for which every group keeps an entry of its own: the
// record of a named backup (cold.BackupNote), or whether it may create streams in a bucket
// (FenceState). A split copies such entries to the child, and also leaves them in the parent.
func inEachGroup(key string) bool {
	return strings.HasPrefix(key, "backup/") || strings.HasPrefix(key, FencePrefix)
}

// setMetadata applies OpMetadata, an atomic compare-and-set. If every entry in b.Checks has the
// expected version, it makes all changes in b.Sets. Otherwise it makes none.
func (m *Machine) setMetadata(b *MetadataBatch, now int64) Result {
	for _, check := range b.Checks {
		if r, _ := tree(&m.metadata).Get(check.Key); r.version != check.Version {
			return Result{Err: fmt.Errorf("%w: %q is at %d, not %d",
				ErrMetadataConflict, check.Key, r.version, check.Version)}
		}
	}
	m.lastVersion++
	for _, set := range b.Sets {
		m.local.metadataLog.add(MetadataStamp{Version: m.lastVersion, Time: now}, set.Key)
		if old, found := tree(&m.metadata).Get(set.Key); found {
			m.local.countEntry(set.Key, old.value, -1)
			m.local.replacedMetadata += int64(len(old.value))
		}
		if set.Value == nil {
			tree(&m.metadata).Delete(set.Key)
			continue
		}
		m.local.countEntry(set.Key, set.Value, 1)
		tree(&m.metadata).Set(strings.Clone(set.Key), metadataEntry{version: m.lastVersion, value: bytes.Clone(set.Value)})
	}
	m.freeReplacedMetadata()
	return Result{}
}

// freeReplacedMetadata lets the garbage collector free replaced values, which no budget counts,
// once they exceed a quarter of the current ones. That takes time for all entries.
func (m *Machine) freeReplacedMetadata() {
	const negligible = 64 << 10
	if m.local.replacedMetadata > negligible+m.local.metadataBytes/4 {
		dropStaleValues(&m.metadata)
		m.local.replacedMetadata = 0
	}
}

// Metadata returns the value and the version of a metadata entry. The caller must not modify the
// value. The version is 0 if this group has no such entry. The entry may still exist in another
// group; CheckHome reports whether the key belongs elsewhere.
func (m *Machine) Metadata(key string) (value []byte, version uint64) {
	r, _ := tree(&m.metadata).Get(key)
	return r.value, r.version
}

// MetadataVersion returns a number that rises whenever a metadata entry gets a new version.
func (m *Machine) MetadataVersion() uint64 { return m.lastVersion }

// EachMetadata calls fn with the metadata entries whose keys begin with prefix, in order,
// until fn returns false.
func (m *Machine) EachMetadata(prefix string, fn func(key string, value []byte, version uint64) bool) {
	m.eachMetadataFrom(prefix, prefix, fn)
}

// EachMetadataAfter is EachMetadata for the keys that are greater than after.
func (m *Machine) EachMetadataAfter(prefix, after string, fn func(key string, value []byte, version uint64) bool) {
	m.eachMetadataFrom(prefix, max(prefix, after+"\x00"), fn)
}

func (m *Machine) eachMetadataFrom(prefix, first string, fn func(key string, value []byte, version uint64) bool) {
	tree(&m.metadata).Ascend(first, func(key string, r metadataEntry) bool {
		return strings.HasPrefix(key, prefix) && fn(key, r.value, r.version)
	})
}

// CountMetadata returns the number of metadata entries whose keys begin with prefix, without
// visiting them.
func (m *Machine) CountMetadata(prefix string) int {
	entries := tree(&m.metadata)
	keyAt := func(i int) string {
		key, _, _ := entries.GetAt(i)
		return key
	}
	first := sort.Search(entries.Len(), func(i int) bool { return keyAt(i) >= prefix })
	return sort.Search(entries.Len()-first, func(i int) bool { return !strings.HasPrefix(keyAt(first+i), prefix) })
}
