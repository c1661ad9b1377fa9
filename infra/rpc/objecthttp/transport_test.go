package objecthttp_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"ursula/infra/rpc/objecthttp"
	"ursula/infra/rpc/transport/transporttest"
)

// A peer stops in the middle of a body while its connection stays healthy. net/http gives up by
// closing the stream, so this needs the streams between nodes and not a pipe.
func TestPeerHangsMidBodyOnARealStream(t *testing.T) {
	one, two := transporttest.OnTCP(t, "1"), transporttest.OnTCP(t, "2")
	transporttest.MakePeers(one, two)
	transporttest.Await(t, true, one, two)
	l := two.Service("objects")
	go func() {
		peer, err := l.Accept()
		if err != nil {
			return
		}
		if _, err := http.ReadRequest(bufio.NewReader(peer)); err == nil {
			_, _ = io.WriteString(peer, "HTTP/1.1 206 Partial Content\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")
		}
	}()
	c := objecthttp.NewClient(objecthttp.ClientOptions{
		Dial: func(ctx context.Context, peer string) (net.Conn, error) { return one.Open(ctx, peer, "objects") },
		Idle: time.Second,
	})
	defer c.Close()
	result := make(chan error, 1)
	go func() {
		_, err := c.Get(t.Context(), "2", "g/a.x", make([]byte, 10), 0)
		result <- err
	}()
	if err := transporttest.Within(t, result); !errors.Is(err, objecthttp.ErrStalled) {
		t.Errorf("Get: %v", err)
	}
}
