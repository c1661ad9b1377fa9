package message_test

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
)

var rewrite = flag.Bool("rewrite", false, "write testdata anew; read the difference before you commit it")

// me is the node that writes all samples.
var me = []byte("7")

func own() raft.RPCHeader { return raft.RPCHeader{ProtocolVersion: 3, ID: me, Addr: me} }

// samples has every message once with all fields set.
func samples() []any {
	return []any{
		&raft.AppendEntriesRequest{RPCHeader: own(), Term: 300, PrevLogEntry: 9, PrevLogTerm: 8,
			LeaderCommitIndex: 7, Entries: []*raft.Log{
				{Index: 10, Term: 300, Type: raft.LogCommand, Data: []byte("data"), Extensions: []byte("ext")},
				{Index: 11, Term: 300, Type: raft.LogBarrier},
			}},
		&raft.AppendEntriesResponse{RPCHeader: own(), Term: 5, LastLog: 1 << 40, Success: true, NoRetryBackoff: true},
		&raft.RequestVoteRequest{RPCHeader: own(), Term: 2, LastLogIndex: 3, LastLogTerm: 4, LeadershipTransfer: true},
		&raft.RequestVoteResponse{RPCHeader: own(), Term: 2, Granted: true},
		&raft.RequestPreVoteRequest{RPCHeader: own(), Term: 2, LastLogIndex: 3, LastLogTerm: 4},
		&raft.RequestPreVoteResponse{RPCHeader: own(), Term: 2, Granted: true},
		&raft.TimeoutNowRequest{RPCHeader: own()},
		&raft.TimeoutNowResponse{RPCHeader: own()},
		&raft.InstallSnapshotRequest{RPCHeader: own(), SnapshotVersion: 1, Term: 2, LastLogIndex: 3,
			LastLogTerm: 4, Configuration: []byte("conf"), ConfigurationIndex: 5, Size: 6},
		&raft.InstallSnapshotResponse{RPCHeader: own(), Term: 2, Success: true},
		&message.Heartbeats{{Group: 1, Term: 300}, {Group: 1<<32 - 1, Term: 1<<64 - 1}},
		&message.Confirmations{1, 2},
	}
}

func encode(t testing.TB, m any) []byte {
	t.Helper()
	b, err := message.Append(nil, m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func empty(m any) any { return reflect.New(reflect.TypeOf(m).Elem()).Interface() }

func TestEveryMessageSurvivesTheWire(t *testing.T) {
	for _, want := range samples() {
		got := empty(want)
		if err := message.Decode(encode(t, want), me, got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
}

func TestAHeartbeatIsTakenForOneAndIsSmall(t *testing.T) {
	r := raft.AppendEntriesRequest{RPCHeader: own(), Term: 1 << 20}
	if !message.IsHeartbeat(&r) {
		t.Error("not taken for a heartbeat")
	}
	if b := encode(t, &message.Heartbeats{{Group: 1000, Term: r.Term}}); len(b) > 6 {
		t.Errorf("%d bytes", len(b))
	}
}

// TestBytesOfVersionTwo pins the messages for other builds of version 2.
func TestBytesOfVersionTwo(t *testing.T) {
	var lines strings.Builder
	line := func(name string, b []byte) { fmt.Fprintf(&lines, "%-28s %s\n", name, hex.EncodeToString(b)) }
	for _, m := range samples() {
		name := fmt.Sprintf("%T", m)
		line(name[strings.IndexByte(name, '.')+1:], encode(t, m))
	}
	var b bytes.Buffer
	_ = message.WriteRecord(&b, []byte("record"))
	line("Record", b.Bytes())
	const path = "testdata/version2.golden"
	if *rewrite {
		if err := os.WriteFile(path, []byte(lines.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || lines.String() != string(want) {
		t.Errorf("%s: %v\ngot\n%s\nwant\n%s", path, err, lines.String(), want)
	}
}
