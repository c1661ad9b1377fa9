package rafttransport_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

// installing answers one snapshot request like Raft's main loop.
func installing(g *rafttransport.Group) <-chan []byte { return reading(g, io.ReadAll) }

// reading is the same with a content that is read in some way.
func reading(g *rafttransport.Group, read func(io.Reader) ([]byte, error)) <-chan []byte {
	content := make(chan []byte, 1)
	go func() {
		rpc := <-g.Consumer()
		b, err := read(rpc.Reader)
		content <- b
		if err == nil && int64(len(b)) < rpc.Command.(*raft.InstallSnapshotRequest).Size {
			err = io.ErrUnexpectedEOF
		}
		rpc.Respond(&raft.InstallSnapshotResponse{Term: 4, Success: err == nil}, err)
	}()
	return content
}

func install(n *node, size int64, data io.Reader) (raft.InstallSnapshotResponse, error) {
	args := &raft.InstallSnapshotRequest{RPCHeader: header(n.ID), SnapshotVersion: 1, Term: 4, Size: size}
	var resp raft.InstallSnapshotResponse
	err := n.Group(7).InstallSnapshot("2", "2", args, &resp, data)
	return resp, err
}

// TestASnapshotIsInstalledWhileTheLogGoesOn has the log go on while more of a snapshot
// is under way than all buffers hold, and then while that moves.
func TestASnapshotIsInstalledWhileTheLogGoesOn(t *testing.T) {
	one, two := tcpPair(t)
	data := bytes.Repeat([]byte("snapshot"), 8<<20) // 64 MiB
	half, goOn := make(chan struct{}), make(chan struct{})
	content := reading(two.Group(7), func(r io.Reader) ([]byte, error) {
		first := make([]byte, len(data)/2)
		_, err := io.ReadFull(r, first)
		close(half)
		<-goOn
		rest, restErr := io.ReadAll(r)
		return append(first, rest...), errors.Join(err, restErr)
	})
	followUntilTheEnd(t, two.Group(8))
	done := make(chan error, 1)
	go func() {
		resp, err := install(one, int64(len(data)), bytes.NewReader(data))
		if err == nil && (!resp.Success || resp.Term != 4) {
			err = errors.New("not installed")
		}
		done <- err
	}()
	transporttest.Within(t, half)
	for logged := 0; len(done) == 0; logged++ {
		if err := one.Group(8).AppendEntries("2", "2", entries("1", 2), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		if logged == 10 {
			close(goOn)
		}
	}
	if err := <-done; err != nil || !bytes.Equal(transporttest.Within(t, content), data) {
		t.Errorf("another content, or %v", err)
	}
}

var errDisk = errors.New("disk")

func TestASnapshotThatBreaksOff(t *testing.T) {
	one, two := tcpPair(t)
	content := installing(two.Group(7))
	half := io.MultiReader(bytes.NewReader(make([]byte, 32<<20)), failingReader{errDisk})
	if _, err := install(one, 64<<20, half); !errors.Is(err, errDisk) {
		t.Error(err)
	}
	if n := len(transporttest.Within(t, content)); n != 32<<20 {
		t.Errorf("%d bytes arrived", n)
	}
	content = installing(two.Group(7))
	if _, err := install(one, 2, bytes.NewReader([]byte("x"))); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("shorter than it said: %v", err)
	}
	transporttest.Within(t, content)
	content = installing(two.Group(7))
	if _, err := install(one, 1<<20, bytes.NewReader(make([]byte, 1<<20))); err != nil {
		t.Errorf("the next one: %v", err)
	}
	transporttest.Within(t, content)
	sent, received := one.Snapshots(), two.Snapshots()
	if sent != (rafttransport.SnapshotStats{Sent: 1}) || received != (rafttransport.SnapshotStats{Received: 1}) {
		t.Errorf("counted %+v, and there %+v", sent, received)
	}
}

func TestASnapshotWhosePeerGoesAway(t *testing.T) {
	one, two := tcpPair(t)
	content := installing(two.Group(7))
	gone := readerFunc(func(b []byte) (int, error) {
		one.SetPeers(nil)
		return len(b), nil
	})
	if _, err := install(one, 64<<20, gone); err == nil {
		t.Error("installed")
	}
	transporttest.Within(t, content)
}

// TestASnapshotThatNobodyReads: Raft's main loop may be stuck for long, and the
// sender must not wait for longer than SnapshotIdle.
func TestASnapshotThatNobodyReads(t *testing.T) {
	one := on(t, transporttest.OnTCP(t, "1"), rafttransport.Options{SnapshotIdle: 100 * time.Millisecond})
	two := onTCP(t, "2")
	makePeers(one, two)
	await(t, true, one, two)
	two.Group(7)
	if _, err := install(one, 64<<20, bytes.NewReader(make([]byte, 64<<20))); err == nil {
		t.Error("installed")
	}
}

// The sender announces a large snapshot, of which the follower reads nothing for longer than a
// small one may pause.
func TestTheTransferOfALargeSnapshotOutlastsAPause(t *testing.T) {
	options := rafttransport.Options{SnapshotIdle: 200 * time.Millisecond}
	one, two := on(t, transporttest.OnTCP(t, "1"), options), onTCP(t, "2")
	makePeers(one, two)
	await(t, true, one, two)
	const first = 8 << 20 // more than the buffers hold, so the receiver's pause blocks the sender
	pause := readerFunc(func([]byte) (int, error) {
		time.Sleep(2 * options.SnapshotIdle)
		return 0, io.EOF
	})
	content := reading(two.Group(7), func(r io.Reader) ([]byte, error) { return io.ReadAll(io.MultiReader(pause, r)) })
	data := io.MultiReader(bytes.NewReader(make([]byte, first)), failingReader{errDisk})
	if _, err := install(one, 1<<40, data); !errors.Is(err, errDisk) {
		t.Error(err)
	}
	if n := len(transporttest.Within(t, content)); n != first {
		t.Errorf("%d bytes arrived", n)
	}
}

// Raft's main loop reads the content, and casts no vote meanwhile. So a leader whose disk hangs
// must not hold it for long.
func TestAFollowerGivesUpALargeSnapshotThatStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		two := newNetwork().node(t, "2")
		content := installing(two.Group(7))
		leader, follower := net.Pipe()
		defer leader.Close()
		go two.ReceiveSnapshot(follower)
		go func() { _, _ = io.Copy(io.Discard, leader) }()
		request, err := message.Append([]byte{7, 0, 0, 0}, &raft.InstallSnapshotRequest{RPCHeader: header("1"), Term: 4, Size: 4 << 30})
		if err := errors.Join(err, message.WriteRecord(leader, request)); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Minute); len(content) == 0 {
			t.Error("the follower still waits")
		}
	})
}

func TestQuitEndsATransferOnEitherSide(t *testing.T) {
	for side := range 2 {
		one, two := tcpPair(t)
		quitting := [...]*node{one, two}[side].Group(7)
		content := reading(two.Group(7), func(r io.Reader) ([]byte, error) {
			quitting.Quit()
			_, err := io.Copy(io.Discard, r)
			return nil, err
		})
		endless := readerFunc(func(b []byte) (int, error) { return len(b), nil })
		failed := make(chan error, 1)
		go func() {
			_, err := install(one, 1<<50, endless)
			failed <- err
		}()
		transporttest.Within(t, content)
		if transporttest.Within(t, failed) == nil {
			t.Error("installed")
		}
	}
}

// TestASnapshotThatNobodyCanTake: Raft's main loop may have much to do, or the peer be
// none.
func TestASnapshotThatNobodyCanTake(t *testing.T) {
	one, two := tcpPair(t)
	g := two.Group(7)
	for g.Inject(raft.RPC{}) {
	}
	if _, err := install(one, 1, bytes.NewReader([]byte("x"))); !errors.Is(err, transport.ErrBusy) {
		t.Errorf("a full queue: %v", err)
	}
	if _, err := one.Open(t.Context(), "3", "x"); !errors.Is(err, transport.ErrUnreachable) {
		t.Error(err)
	}
}

type failingReader struct{ err error }

// Read implements io.Reader.
func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func TestAFailedCheckWithholdsTheResponseToASnapshot(t *testing.T) {
	one, two := tcpPair(t)
	two.Group(7).CheckResponses(func() error { return errors.New("no space") })
	installing(two.Group(7))
	if response, err := install(one, 1, strings.NewReader("x")); err == nil || !strings.Contains(err.Error(), "no space") {
		t.Errorf("the response is %+v, %v", response, err)
	}
}
