package raftnode

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/pacer"
)

// InstallSnapshot implements raft.Transport. It sends a local snapshot in its portable form.
//
// After a failure it waits until the follower responds, and reports a rejection. Raft then tries
// again without waiting for its commit timeout, and its backoff does not grow while the follower is
// away.
func (t *checkedTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := t.mayReplicate(id, request.Term); err != nil {
		return err
	}
	var unreadable atomic.Bool
	err := t.sendSnapshot(id, request, data, &unreadable, func(content io.Reader) error {
		if !t.reaches(id) {
			return errUnreachable // prepareFill would wait, and keep the snapshot and its memory
		}
		if err := t.prepareFill(id, to, request.RPCHeader, request.Term); err != nil {
			return err
		}
		return t.Transport.InstallSnapshot(id, to, request, response, content)
	})
	if err == nil {
		return nil
	}
	t.node.followers.set(id, request.Term, 0)
	if unreadable.Load() {
		t.node.cannotSend(request.LastLogIndex, err)
		return err
	}
	if content, ok := data.(openSnapshot); ok {
		_ = content.Close() // a replaced snapshot must not keep its disk space meanwhile
	}
	f, probed := follower{t, id, to, request.RPCHeader, request.Term}, new(raft.AppendEntriesResponse)
	if f.probe(t.node.options.Closing, f.requestAfter(End{request.LastLogTerm, request.LastLogIndex}), probed) != nil {
		return err
	}
	*response = raft.InstallSnapshotResponse{RPCHeader: probed.RPCHeader, Term: probed.Term}
	return nil
}

func (t *checkedTransport) reaches(id raft.ServerID) bool {
	w, ok := t.Transport.(waitingTransport)
	return !ok || w.Reaches(string(id))
}

// openSnapshot is the content of a snapshot. It may be closed more than once.
type openSnapshot struct {
	io.Reader
	close func() error
}

// Close implements io.Closer.
func (s openSnapshot) Close() error { return s.close() }

var errReplaced = errors.New("the snapshot was replaced while it waited for its turn")

// sendSnapshot waits for its turn, and calls send with the portable form of data. It sets
// unreadable if the snapshot cannot be read.
//
// A snapshot that was replaced meanwhile is not sent, because its tables and the entries after it
// may be gone. Raft's next attempt inherits the turn, but does not pass it on.
func (t *checkedTransport) sendSnapshot(
	id raft.ServerID, request *raft.InstallSnapshotRequest, data io.Reader, unreadable *atomic.Bool, send func(io.Reader) error,
) (err error) {
	n := t.node
	n.followers.set(id, request.Term, 0)
	stored := n.snapshotOrder.stored.Load()
	release, kept := n.turns.take(id)
	if !kept {
		if release, err = n.options.Machine.AwaitExport(string(id), request.Size); err != nil {
			return err
		}
	}
	defer func() {
		if errors.Is(err, errReplaced) && !kept {
			n.turns.keep(id, release)
		} else {
			release()
		}
	}()
	n.followers.set(id, request.Term, request.LastLogIndex)
	if err := t.mayReplicate(id, request.Term); err != nil {
		return err
	}
	switch {
	case !t.reaches(id):
		return errUnreachable
	case n.snapshotOrder.stored.Load() != stored, n.snapshotOrder.newest.Load() > request.LastLogIndex:
		return errReplaced
	}
	n.sending.Add(1)
	defer n.sending.Add(-1)
	job := n.options.Pacer.Begin(pacer.Transfer, request.Size, t.transferUrgency(id))
	defer job.End()
	return n.options.Machine.Export(data, request.Size, job, unreadable, func(content io.Reader, size int64) error {
		unreadable.Store(false)
		request.Size = size
		return send(&pacedReader{Reader: content, job: job, failed: unreadable})
	})
}

// SendsSnapshot reports whether this node is encoding or sending a snapshot for a follower.
func (n *Node) SendsSnapshot() bool { return n.sending.Load() > 0 }

// transferUrgency returns the urgency of a snapshot for a follower. Only learners get theirs
// slowly: while a voter waits for one, its group is under-replicated, and may have no quorum.
func (t *checkedTransport) transferUrgency(to raft.ServerID) func() float64 {
	if r := t.sender.Load(); r != nil && !votes(r.GetConfiguration().Configuration(), to) {
		return nil
	}
	return func() float64 { return 1 }
}

func votes(c raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}

// pacedReader is the content of a snapshot that a job sends.
type pacedReader struct {
	io.Reader
	job    *pacer.Job
	failed *atomic.Bool // set when a read fails
}

// Read implements io.Reader.
func (r *pacedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.job.Wrote(int64(n))
	// The pipe is closed when the send ends.
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrClosedPipe) {
		r.failed.Store(true)
	}
	return n, err
}
