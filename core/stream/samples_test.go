package stream

import (
	"bytes"
	"slices"
	"testing"
)

// sampleCommands has every operation without splits, and every field of them with a value of its
// own.
func sampleCommands() []Command {
	return []Command{
		{
			Op: OpCreate, Now: 1700000000000, Name: "v1/docs/one", ContentType: "application/json",
			Data: []byte("{\"n\":1},\n"), Expiry: Expiry{TTL: 3600},
		},
		{Op: OpCreate, Now: 1700000000001, Name: "v1/two", ContentType: "text/plain", Close: true, Expiry: Expiry{TTL: -1, ExpiresAt: 1800000000000}},
		{
			Op: OpAppend, Now: 1700000000002, Name: "v1/docs/one", ContentType: "application/json",
			Data: []byte("{\"n\":2},\n{\"n\":3},\n"), Seq: "0002",
			Producer: Producer{ID: "writer", Epoch: 3, Seq: 0}, Limits: Limits{Producers: 50},
		},
		{
			Op: OpCreate, Now: 1700000000003, Name: "v1/fork", ContentType: "application/json", Expiry: Expiry{TTL: 3600},
			Data:    []byte("4,\n"),
			Fork:    &Fork{Source: "v1/docs/one", SourceID: MaxGroups, At: 18, Depth: 2, Requested: Offset{9, MaxGroups}, Sub: 1, Inherits: true, Ref: "fork-token"},
			History: &OffsetHistory{To: 18, Incarnation: MaxGroups, Before: &OffsetHistory{To: 9, Incarnation: 12}},
		},
		{Op: OpRetain, Now: 1700000000004, Name: "v1/docs/one", Ref: "fork-token", ID: MaxGroups, Position: 18},
		{Op: OpActivate, Now: 1700000000005, Name: "v1/fork", Ref: "fork-token"},
		{
			Op: OpFlush, Now: 1700000000006,
			Flush: &Flush{Object: 7, Size: 4096, Ranges: []FlushedRange{{Name: "v1/docs/one", ID: MaxGroups, From: 0, To: 9, Offset: 300}}},
		},
		{Op: OpCreate, Now: 1700000000007, Name: "v1/gone", ContentType: "text/plain", Data: []byte("x"), Expiry: Forever(),
			Fork: &Fork{Source: "v1/other", SourceID: 12, Requested: Offset{Position: CurrentTail}, Ref: "refused-token"}},
		{Op: OpAbandon, Now: 1700000000008, Name: "v1/gone", Ref: "refused-token"},
		{Op: OpRelease, Now: 1700000000009, Name: "v1/other", Ref: "refused-token", ID: 12},
		{Op: OpSettle, Now: 1700000000010, Outbox: 99},
		{Op: OpTouch, Now: 1700000000011, Name: "v1/docs/one"},
		{Op: OpExpire, Now: 1700000000012, Name: "v1/two"},
		{Op: OpFlush, Now: 1700000000013, Flush: &Flush{Object: 8, Size: 10, Ranges: []FlushedRange{}}},
		{Op: OpSweep, Now: 1700000000014, Objects: []uint64{300, 301}},
		{
			Op: OpMetadata, Now: 1700000000015,
			Metadata: &MetadataBatch{
				Checks: []MetadataCheck{{Key: "sub/a", Version: 0}},
				Sets:   []MetadataSet{{Key: "sub/a", Value: []byte("state")}, {Key: "sub/b"}, {Key: "sub/c", Value: []byte{}}},
			},
		},
		{Op: OpDelete, Now: 1700000000016, Name: "v1/docs/one"},
		{Op: OpCreate, Now: 1700000000017, Name: "v1/one-too-many", Expiry: Forever(), Confirm: true},
		{Op: OpCreate, Now: 1700000000018, Name: "v1/short", ContentType: "text/plain", Data: []byte("x"), Expiry: Expiry{TTL: 1}},
		{Op: OpExpire, Now: 1700000002000, Name: "v1/short", Grace: 86400000},
	}
}

// splitCommands follow the sample commands. In the end, some objects are shared, and the group
// keeps the state of a new one.
func splitCommands() []Command {
	return []Command{
		{Op: OpSplit, Now: 1700000002003, Group: 5, Voters: []string{"1", "2", "3"}},
		{Op: OpReturn, Now: 1700000002004, Group: 5, Objects: []uint64{foreign | 7}},
		{Op: OpSplitDone, Now: 1700000002005, Group: 5},
		{Op: OpSplit, Now: 1700000002006, Group: 6, AllSlots: true, Voters: []string{"2"}},
	}
}

// extendedCommands are those of feature version 1.
func extendedCommands() []Command {
	return []Command{
		{Op: OpUpgrade, Now: 1700000003000, FeatureVersion: 1},
		{Op: OpCreate, Now: 1700000003001, Name: "v1/records", ContentType: "application/json", Data: []byte("1,\n2,\n"), Expiry: Forever()},
		{
			Op: OpAppend, Now: 1700000003002, Name: "v1/records", ContentType: "application/json", Data: []byte("3,\n"), Match: new(uint64(2)),
			Producer: Producer{ID: "writer"},
		},
		{
			Op: OpCreate, Now: 1700000003003, Name: "v1/records-fork", ContentType: "application/json", Data: []byte("4,\n"), Expiry: Forever(),
			Fork: &Fork{Source: "v1/records", SourceID: MaxGroups, At: 6, Requested: Offset{6, MaxGroups}, Ref: "records-token"}, Before: new(uint64(2)),
			History: &OffsetHistory{To: 6, Incarnation: MaxGroups},
		},
		{Op: OpCreate, Now: 1700000003004, Name: "v1/frames", ContentType: "text/plain", Expiry: Forever()},
		{Op: OpAppend, Now: 1700000003005, Name: "v1/frames", ContentType: "text/plain", Data: []byte("onetwothree"), Ends: []uint64{3, 6}},
		{
			Op: OpFlush, Now: 1700000003006,
			Flush: &Flush{Object: 1, Size: 4096, Ranges: []FlushedRange{{Name: "v1/records", ID: MaxGroups, From: 0, To: 7, Offset: 300}}},
		},
		{Op: OpBucket, Now: 1700000003009, Name: "work/run/log", Bucket: "work", BucketEpoch: 1700000003000, Fence: FenceOpen},
		{Op: OpCreate, Now: 1700000003010, Name: "work/run/log", ContentType: "text/plain", Expiry: Forever(), Attributes: []byte(`{"title":"a"}`)},
		{Op: OpAttributes, Now: 1700000003011, Name: "work/run/log", Attributes: []byte(`{"title":"b"}`)},
		{
			Op: OpTransaction, Now: 1700000003012, Name: "work/run/$transaction", Data: []byte("onetwo"), Limits: Limits{Producers: 50},
			Appends: []Command{
				{Op: OpAppend, Name: "work/run/log", ContentType: "text/plain", Data: []byte("one"), Producer: Producer{ID: "writer"}},
				{Op: OpAppend, Name: "work/run/log", ContentType: "text/plain", Data: []byte("two"), Seq: "1", Close: true},
			},
		},
		{Op: OpBucket, Now: 1700000003013, Bucket: "gone", BucketEpoch: 1700000003002, Fence: FenceRemoved},
	}
}

// publishCommands has snapshots and retention. One stream is cut, and its fork has its snapshot.
func publishCommands() []Command {
	return []Command{
		{Op: OpCreate, Now: 1700000000000, Name: "v1/doc", ContentType: "text/plain", Data: []byte("old new"), Expiry: Forever()},
		{
			Op: OpPublish, Now: 1700000000001, Name: "v1/doc", ID: MaxGroups, Data: []byte("state"), Replaces: "none",
			Snapshot: &Published{At: 4, Records: 1, ContentType: "text/x-state", Digest: "digest", Size: 5},
		},
		{
			Op: OpPublish, Now: 1700000000002, Name: "v1/doc", ID: MaxGroups, Data: []byte("state"),
			Snapshot: &Published{At: 4, Records: 1, ContentType: "text/x-state", Digest: "digest", Size: 5},
		},
		{Op: OpTrim, Now: 1700000000003, Name: "v1/doc", ID: MaxGroups, Position: 4},
		{
			Op: OpCreate, Now: 1700000000004, Name: "v1/fork", ContentType: "text/plain", Data: []byte("state more"), Expiry: Forever(),
			Fork: &Fork{Source: "v1/doc", SourceID: MaxGroups, At: 7, Depth: 1, Ref: "fork-token"}, First: Mark{Position: 4},
			Snapshot: &Published{At: 4, Records: 1, ContentType: "text/x-state", Digest: "digest", Size: 5},
		},
		{Op: OpRetain, Now: 1700000000005, Name: "v1/doc", Ref: "fork-token", ID: MaxGroups, Position: 7, First: Mark{Position: 4}},
		{Op: OpTrim, Now: 1700000000006, Name: "v1/fork", ID: 3 * MaxGroups, Position: 9, Automatic: true},
	}
}

// datedCommands has a stream that remembers how far it was at some times.
func datedCommands() []Command {
	more := Command{Op: OpAppend, Now: 1700000000002, Name: "v1/log", ContentType: "text/plain", Data: []byte("two")}
	return []Command{
		{Op: OpCreate, Now: 1700000000000, Name: "v1/log", ContentType: "text/plain", Data: []byte("one"), Expiry: Forever()},
		{Op: OpDate, Now: 1700000000001, Name: "v1/log", ID: MaxGroups},
		more,
		{Op: OpDate, Now: 1700000000003, Name: "v1/log", ID: MaxGroups},
	}
}

// expireCommands removes an expired stream without a grace period.
func expireCommands() []Command {
	return []Command{{Op: OpExpire, Now: 1700000000000, Name: "v1/log", SkipGrace: true}}
}

func batchOf(commands []Command) []byte {
	entry := BeginBatch(nil)
	for _, c := range commands {
		entry = AppendToBatch(entry, &c)
	}
	return entry
}

func sampleBatch() []byte { return batchOf(sampleCommands()) }

// sampleMachine is what a log of the sample commands leads to.
func sampleMachine(t testing.TB) *Machine { return machineOf(t, sampleCommands()) }

func machineOf(t testing.TB, commands []Command) *Machine {
	m := OldestMachine(0)
	if err := EachInBatch(batchOf(commands), func(c *Command) { m.Apply(c, nil) }); err != nil {
		t.Fatal(err)
	}
	return m
}

func sampleSnapshot(t testing.TB) []byte { return snapshotOf(t, sampleMachine(t)) }

// splitSnapshot is that of a group that was split.
func splitSnapshot(t testing.TB) []byte {
	return snapshotOf(t, machineOf(t, append(sampleCommands(), splitCommands()...)))
}

// upgradedSnapshot is that of a group at the newest feature version.
func upgradedSnapshot(t testing.TB) []byte {
	return snapshotOf(t, machineOf(t, append(extendedCommands(), sampleCommands()...)))
}

// publishSnapshot is that of a group whose streams have snapshots and are cut.
func publishSnapshot(t testing.TB) []byte {
	return snapshotOf(t, machineOf(t, append(extendedCommands(), publishCommands()...)))
}

func allCommands() []Command {
	return slices.Concat(sampleCommands(), splitCommands(), extendedCommands(), publishCommands(), conditionalCommands(), identityCommands(), datedCommands(), expireCommands(), foldCommands())
}

func snapshotOf(t testing.TB, m *Machine) []byte {
	var b bytes.Buffer
	if _, err := m.Freeze().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
