package bench

import (
	"io"
	"net"
	"syscall"
	"testing"

	"ursula/core/client/clienttest"
	"ursula/infra/bench/traffic"
)

func TestEveryTokenIsAcknowledgedAndDelivered(t *testing.T) {
	for name, target := range map[string]Target{"HTTP": toServer(t, clienttest.New(t)), "JetStream": startJetStream(t, 1<<30)} {
		// A stream's appends are at most 12 ms apart, so each of the two has at least four in the
		// window, however late they are sent.
		r, err := Tokens{Size: 50, Batch: 3, Pace: 100, Rate: 200}.Run(t.Context(), target, brief())
		if f, _ := r.Figure("throughput"); err != nil || f.Value < 8/brief().Duration.Seconds() {
			t.Errorf("%s: %+v, %v", name, r.Figures, err)
		}
	}
}

func TestARefusedTokenEndsTheRun(t *testing.T) {
	if _, err := (Tokens{Size: 100_000, Pace: 200, Rate: 200}).Run(t.Context(), startJetStream(t, 200_000), brief()); err == nil {
		t.Error("a full store took every token")
	}
}

func TestEachClientsTrafficIsCountedApart(t *testing.T) {
	const size = 3 * internetSegment
	load, err := ClientTraffic(t.Context(), toServer(t, clienttest.New(t)), TokenShape{Size: size, Pace: 1000}, 10)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []traffic.Flow{load.Append.Up, load.SSE.Down, load.LongPoll.Down} {
		if f.Bytes < size || f.Packets < 3 {
			t.Errorf("%+v does not carry %d bytes in packets of the internet", f, size)
		}
	}
	if load.Payload != size || load.Append.Down.Bytes >= size || load.SSE.Up.Bytes != 0 || load.SSEGzip.Down.Bytes == 0 {
		t.Errorf("%+v", load)
	}
}

func TestAClientsCountsLeaveOutOthersWithItsPort(t *testing.T) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) })
	}}
	for _, size := range []int64{100, 7} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		client, err := dialer.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		dialer.LocalAddr = client.LocalAddr()
		server, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		if _, err := server.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.CopyN(io.Discard, client, size); err != nil {
			t.Fatal(err)
		}
		if got, err := readOwnTCP(client); err != nil || got.since(nil).received != size {
			t.Errorf("got %+v, %v; want %d bytes received", got, err, size)
		}
	}
}

func TestTheKernelCountsTheConnectionsOfAPort(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ports := []int{ln.Addr().(*net.TCPAddr).Port}
	send := func(size int) tcpReading {
		t.Helper()
		client, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		server, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Close() })
		if _, err := client.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(server, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		reading, err := readTCP(ports)
		if err != nil {
			t.Fatal(err)
		}
		return reading
	}
	before := send(100)
	got := send(1000).since(before)
	bytes, packets := got.withHeaders(2)
	if got.received != 1000 || got.sent != 0 || got.packetsReceived == 0 || bytes != 500+packets*traffic.PacketHeader {
		t.Errorf("%+v: %v bytes and %v packets for each of two", got, bytes, packets)
	}
}
