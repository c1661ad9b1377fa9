package stream

import (
	"cmp"
	"slices"
	"strings"
)

// MetadataStamp identifies an OpMetadata command. The time distinguishes two commands with the same
// version in different histories, such as before and after a restore. The zero value identifies no
// command.
type MetadataStamp struct {
	Version uint64 `json:"version"`
	Time    int64  `json:"time"` // Command.Now
}

// maxLoggedKeys is the length at which a metadataLog drops its older half.
const maxLoggedKeys = 2048

// metadataLog has the keys without a home that the latest OpMetadata commands have set or deleted,
// oldest first. It lets a cache follow such entries without reading all of them. It is not part of
// the replicated state, and is empty after a snapshot has been loaded.
type metadataLog []loggedKey

type loggedKey struct {
	stamp MetadataStamp
	key   string
}

func (l *metadataLog) add(stamp MetadataStamp, key string) {
	if HomeOf(key) != "" {
		return
	}
	if len(*l) == maxLoggedKeys {
		*l = slices.Delete(*l, 0, maxLoggedKeys/2)
	}
	*l = append(*l, loggedKey{stamp, strings.Clone(key)})
}

// MetadataStamp returns the stamp to pass to a later call of ChangedMetadata, on any replica.
func (m *Machine) MetadataStamp() MetadataStamp {
	log := m.local.metadataLog
	if len(log) == 0 {
		return MetadataStamp{}
	}
	return log[len(log)-1].stamp
}

// ChangedMetadata returns the sorted keys that begin with prefix, and that OpMetadata has set or
// deleted after a stamp. It covers only keys without a home (HomeOf). If the replica does not
// remember the stamp, known is false, and the caller must read all entries.
func (m *Machine) ChangedMetadata(prefix string, after MetadataStamp) (keys []string, known bool) {
	log := m.local.metadataLog
	next, _ := slices.BinarySearchFunc(log, after.Version+1, func(k loggedKey, version uint64) int {
		return cmp.Compare(k.stamp.Version, version)
	})
	if next == 0 || log[next-1].stamp != after {
		return nil, false
	}
	for _, logged := range log[next:] {
		if strings.HasPrefix(logged.key, prefix) {
			keys = append(keys, logged.key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), true
}
