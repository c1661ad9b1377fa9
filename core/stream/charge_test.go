package stream

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// inSteps returns all that list finds with a prefix.
func inSteps(prefix string, list func(first Name) ([]Info, Name)) (all []Info) {
	for next := Name(prefix); next != ""; {
		var found []Info
		found, next = list(next)
		all = append(all, found...)
	}
	return all
}

func namesOfInfos(infos []Info) (names []Name) {
	for i := range infos {
		names = append(names, infos[i].Name)
	}
	return names
}

// checkCharges checks that the listings add up to the usage of each bucket, and that those which
// use the secondary keys miss nothing.
func checkCharges(t *rapid.T, m *Machine) {
	const now = -1 << 62 // only recorded expiries count, as in the usage
	for _, bucket := range tree(&m.accounts).Keys() {
		prefix := bucket + "/"
		list := func(which Selection) []Info {
			return inSteps(prefix, func(first Name) ([]Info, Name) { return m.ListCharged(which, prefix, first, now, 3) })
		}
		var sum BucketUsage
		var pinned, forks []Name
		for _, s := range list(AllCharged) {
			c := s.Charge
			sum.Bytes += c.Bytes
			sum.MetadataBytes += c.MetadataBytes
			switch {
			case s.Name.isInternal():
				t.Fatalf("%q is listed", s.Name)
			case !c.Deleted:
				sum.Streams++
			case !c.Expired:
				sum.DeletedStreams++
			}
			if c.Deleted && c.ForkCount > 0 {
				pinned = append(pinned, s.Name)
			}
			if s.Fork != nil {
				forks = append(forks, s.Name)
			}
		}
		var subscriptions overheads
		m.EachMetadata("", func(key string, value []byte, _ uint64) bool {
			subscriptions.countEntry(key, value, 1)
			return true
		})
		sum.Overhead.add(subscriptions[bucket], 1)
		if u := m.BucketUsage(bucket, 0); sum.Streams != u.Streams || sum.Bytes != u.Bytes || sum.Overhead != u.Overhead {
			t.Fatalf("bucket %s lists %+v, and has %+v", bucket, sum, u)
		}
		if got := namesOfInfos(list(PinnedDeleted)); !slices.Equal(got, pinned) {
			t.Fatalf("the deleted streams are %v, want %v", got, pinned)
		}
		found := inSteps(prefix, func(first Name) ([]Info, Name) { return m.ListForks(prefix, first, 3) })
		if got := namesOfInfos(found); !slices.Equal(got, forks) {
			t.Fatalf("the forks are %v, want %v", got, forks)
		}
	}
}

func TestListingDeletedStreamsReadsNoIdleOnes(t *testing.T) {
	m, _ := idleGroup(t, 1000)
	source := numberedName(500)
	info, err := m.Stat(source, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []Command{{Op: OpRetain, Name: source, ID: info.ID, Ref: "ref"}, {Op: OpDelete, Name: source}} {
		if r, _ := m.Apply(&c, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	spillNow(t, m, SpillOptions{})
	reads := func() (n int) {
		for _, in := range m.streams.disk.stack {
			n += in.Table.(*memoryTable).reads
		}
		return n
	}
	before := reads()
	found, next := m.ListCharged(PinnedDeleted, "v1/", "v1/", 0, 10)
	m.ListForks("v1/", "v1/", 10)
	if len(found) != 1 || found[0].Name != source || next != "" || reads()-before > 20 {
		t.Errorf("%d reads found %v, and go on at %q", reads()-before, namesOfInfos(found), next)
	}
}
