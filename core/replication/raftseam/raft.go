package raftseam

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/replication/group"
)

// The wrappers of this file are the outermost ones: they can delay each call that Raft makes,
// before and after it, and fail those to peers. Raft holds no mutex during any of them. They embed
// no interface, so a new method does not compile until it is wrapped.

// NewRaft is raft.NewRaft with the wrappers.
func (s Seam) NewRaft(c *raft.Config, m raft.FSM, logs raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore, t raft.Transport) (*raft.Raft, error) {
	return raft.NewRaft(c, seamMachine{m.(raft.ConfigurationStore), s}, seamLog{logs, s}, seamStable{stable, s}, seamSnapshots{snapshots, s}, seamTransport{t.(transport), s})
}

type seamLog struct {
	logs raft.LogStore
	seam Seam
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l seamLog) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (l seamLog) FirstIndex() (uint64, error) {
	defer l.seam.Delay("FirstIndex")()
	return l.logs.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (l seamLog) LastIndex() (uint64, error) {
	defer l.seam.Delay("LastIndex")()
	return l.logs.LastIndex()
}

// GetLog implements raft.LogStore. Where Raft would panic because the disk has failed, it crashes
// the server instead, and lets Raft go on with an empty entry. A missing entry is a bug, so that
// panic stays.
func (l seamLog) GetLog(index uint64, entry *raft.Log) error {
	defer l.seam.Delay("GetLog")()
	err := l.logs.GetLog(index, entry)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || !callerPanics() {
		return err
	}
	l.seam.crashed.Store(true)
	l.seam.Crash(err)
	*entry = raft.Log{Index: index, Type: raft.LogNoop}
	return nil
}

// callerPanics reports whether the innermost function of Raft on the stack is one that panics if
// GetLog fails.
func callerPanics() bool {
	var callers [8]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if name, ok := strings.CutPrefix(frame.Function, "github.com/hashicorp/raft."); ok {
			return slices.Contains([]string{"NewRaft", "(*Raft).processLogs"}, name)
		}
	}
	return false
}

// StoreLog implements raft.LogStore.
func (l seamLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l seamLog) StoreLogs(entries []*raft.Log) error {
	defer l.seam.Delay("StoreLogs " + rarestType(entries))()
	return l.logs.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore.
func (l seamLog) DeleteRange(from, to uint64) error {
	defer l.seam.Delay("DeleteRange")()
	return l.logs.DeleteRange(from, to)
}

type seamStable struct {
	stable raft.StableStore
	seam   Seam
}

// Set implements raft.StableStore.
func (s seamStable) Set(key, value []byte) error {
	defer s.seam.Delay("Set " + string(key))()
	return s.stable.Set(key, value)
}

// Get implements raft.StableStore.
func (s seamStable) Get(key []byte) ([]byte, error) {
	defer s.seam.Delay("Get " + string(key))()
	return s.stable.Get(key)
}

// SetUint64 implements raft.StableStore.
func (s seamStable) SetUint64(key []byte, value uint64) error {
	defer s.seam.Delay("Set " + string(key))()
	return s.stable.SetUint64(key, value)
}

// GetUint64 implements raft.StableStore.
func (s seamStable) GetUint64(key []byte) (uint64, error) {
	defer s.seam.Delay("Get " + string(key))()
	return s.stable.GetUint64(key)
}

type seamSnapshots struct {
	snapshots raft.SnapshotStore
	seam      Seam
}

// Create implements raft.SnapshotStore.
func (s seamSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	defer s.seam.Delay("SnapshotStore.Create")()
	sink, err := s.snapshots.Create(version, index, term, c, at, t)
	if err != nil {
		return nil, err
	}
	return seamSink{sink, s.seam}, nil
}

// List implements raft.SnapshotStore.
func (s seamSnapshots) List() ([]*raft.SnapshotMeta, error) {
	defer s.seam.Delay("SnapshotStore.List")()
	return s.snapshots.List()
}

// Open implements raft.SnapshotStore.
func (s seamSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	defer s.seam.Delay("SnapshotStore.Open")()
	return s.snapshots.Open(id)
}

type seamSink struct {
	sink raft.SnapshotSink
	seam Seam
}

// ID implements raft.SnapshotSink.
func (s seamSink) ID() string { return s.sink.ID() }

// Write implements raft.SnapshotSink.
func (s seamSink) Write(p []byte) (int, error) {
	defer s.seam.Delay("SnapshotSink.Write")()
	return s.sink.Write(p)
}

// Close implements raft.SnapshotSink.
func (s seamSink) Close() error {
	defer s.seam.Delay("SnapshotSink.Close")()
	return s.sink.Close()
}

// Cancel implements raft.SnapshotSink.
func (s seamSink) Cancel() error {
	defer s.seam.Delay("SnapshotSink.Cancel")()
	return s.sink.Cancel()
}

type seamMachine struct {
	machine raft.ConfigurationStore
	seam    Seam
}

// Apply implements raft.FSM.
func (m seamMachine) Apply(entry *raft.Log) any {
	defer m.seam.Delay("FSM.Apply")()
	if m.seam.crashed.Load() { // an earlier entry may be left out
		return group.ErrShutdown
	}
	return m.machine.Apply(entry)
}

// StoreConfiguration implements raft.ConfigurationStore.
func (m seamMachine) StoreConfiguration(index uint64, c raft.Configuration) {
	defer m.seam.Delay("FSM.StoreConfiguration")()
	m.machine.StoreConfiguration(index, c)
}

// Restore implements raft.FSM.
func (m seamMachine) Restore(content io.ReadCloser) error {
	defer m.seam.Delay("FSM.Restore")()
	return m.machine.Restore(content)
}

// Snapshot implements raft.FSM.
func (m seamMachine) Snapshot() (raft.FSMSnapshot, error) {
	defer m.seam.Delay("FSM.Snapshot")()
	frozen, err := m.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return seamSnapshot{frozen, m.seam}, nil
}

type seamSnapshot struct {
	frozen raft.FSMSnapshot
	seam   Seam
}

// Persist implements raft.FSMSnapshot. The wrapped snapshot must recognize its sink.
func (s seamSnapshot) Persist(sink raft.SnapshotSink) error {
	defer s.seam.Delay("FSMSnapshot.Persist")()
	return s.frozen.Persist(sink.(seamSink).sink)
}

// Release implements raft.FSMSnapshot.
func (s seamSnapshot) Release() {
	defer s.seam.Delay("FSMSnapshot.Release")()
	s.frozen.Release()
}

type transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// seamTransport fails requests before or after they are sent. The simulated network makes them
// arrive late.
type seamTransport struct {
	transport transport
	seam      Seam
}

func (s Seam) send(name string, send func() error) error {
	return s.call(name, buggify.Refused|buggify.Unconfirmed, syscall.ECONNRESET, send)
}

// AppendEntries implements raft.Transport.
func (t seamTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	name := "AppendEntries"
	if request.PrevLogEntry == 0 && len(request.Entries) == 0 {
		name = "AppendEntries as a heartbeat"
	}
	return t.seam.send(name, func() error { return t.transport.AppendEntries(id, to, request, response) })
}

// RequestVote implements raft.Transport.
func (t seamTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	return t.seam.send("RequestVote", func() error { return t.transport.RequestVote(id, to, request, response) })
}

// RequestPreVote implements raft.WithPreVote.
func (t seamTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	return t.seam.send("RequestPreVote", func() error { return t.transport.RequestPreVote(id, to, request, response) })
}

// InstallSnapshot implements raft.Transport.
func (t seamTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.seam.send("InstallSnapshot", func() error { return t.transport.InstallSnapshot(id, to, request, response, data) })
}

// TimeoutNow implements raft.Transport.
func (t seamTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse) error {
	return t.seam.send("TimeoutNow", func() error { return t.transport.TimeoutNow(id, to, request, response) })
}

// AppendEntriesPipeline implements raft.Transport.
func (t seamTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (p raft.AppendPipeline, err error) {
	err = t.seam.call("AppendEntriesPipeline", buggify.Refused, syscall.ECONNRESET, func() (err error) {
		p, err = t.transport.AppendEntriesPipeline(id, to)
		return err
	})
	if err != nil {
		return nil, err
	}
	return seamPipeline{p, t.seam}, nil
}

// SetHeartbeatHandler implements raft.Transport.
func (t seamTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		defer t.seam.Delay("the handler of heartbeats")()
		handle(rpc)
	})
}

// Consumer implements raft.Transport.
func (t seamTransport) Consumer() <-chan raft.RPC { return t.transport.Consumer() }

// LocalAddr implements raft.Transport.
func (t seamTransport) LocalAddr() raft.ServerAddress { return t.transport.LocalAddr() }

// EncodePeer implements raft.Transport.
func (t seamTransport) EncodePeer(id raft.ServerID, address raft.ServerAddress) []byte {
	return t.transport.EncodePeer(id, address)
}

// DecodePeer implements raft.Transport.
func (t seamTransport) DecodePeer(b []byte) raft.ServerAddress { return t.transport.DecodePeer(b) }

// Close implements raft.WithClose.
func (t seamTransport) Close() error { return t.transport.Close() }

type seamPipeline struct {
	pipeline raft.AppendPipeline
	seam     Seam
}

// AppendEntries implements raft.AppendPipeline.
func (p seamPipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (f raft.AppendFuture, err error) {
	err = p.seam.send("AppendPipeline.AppendEntries", func() (err error) {
		f, err = p.pipeline.AppendEntries(request, response)
		return err
	})
	return f, err
}

// Consumer implements raft.AppendPipeline.
func (p seamPipeline) Consumer() <-chan raft.AppendFuture { return p.pipeline.Consumer() }

// Close implements raft.AppendPipeline.
func (p seamPipeline) Close() error {
	defer p.seam.Delay("AppendPipeline.Close")()
	return p.pipeline.Close()
}
