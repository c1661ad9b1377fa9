package stream

import "unsafe"

// Release is an entry of the outbox: a reference that a fork no longer needs, and that must still
// be released in the group of the fork's source.
type Release struct {
	Number uint64 // for Command.Outbox; later entries have higher numbers
	Fork   *Fork
}

func (m *Machine) queueRelease(f *Fork) {
	m.lastOutbox++
	m.addRelease(m.lastOutbox, f)
}

func (m *Machine) addRelease(number uint64, f *Fork) {
	tree(&m.outbox).Set(number, f)
	m.local.outbox += releaseMemory(f)
}

// settle applies OpSettle.
func (m *Machine) settle(number uint64) {
	if f, ok := tree(&m.outbox).Delete(number); ok {
		m.local.outbox -= releaseMemory(f)
	}
}

// releaseMemory estimates the memory of an entry of the outbox.
func releaseMemory(f *Fork) int64 {
	if f == nil { // from a damaged snapshot
		return 0
	}
	own := int(unsafe.Sizeof(*f)) + len(f.Source) + len(f.Ref)
	return int64(treeItemBytes + own*9/8) // allocations are rounded up
}

func (m *Machine) countOutbox() (bytes int64) {
	tree(&m.outbox).Scan(func(_ uint64, f *Fork) bool {
		bytes += releaseMemory(f)
		return true
	})
	return bytes
}

// HasReleases reports whether the outbox has any entry.
func (m *Machine) HasReleases() bool { return tree(&m.outbox).Len() > 0 }

// ReleasesAfter returns the first entries of the outbox whose numbers are above after, at most
// limit of them.
func (m *Machine) ReleasesAfter(after uint64, limit int) (releases []Release) {
	tree(&m.outbox).Ascend(after+1, func(number uint64, f *Fork) bool {
		releases = append(releases, Release{number, f})
		return len(releases) < limit
	})
	return releases
}

// Releases returns a copy of the whole outbox, keyed by Release.Number. It is for tests.
func (m *Machine) Releases() map[uint64]*Fork {
	releases := make(map[uint64]*Fork, tree(&m.outbox).Len())
	tree(&m.outbox).Scan(func(number uint64, f *Fork) bool {
		releases[number] = f
		return true
	})
	return releases
}
