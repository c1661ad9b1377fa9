package streamcmd

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// The server answers nothing until an SSE request has timed out. A long-poll that began earlier
// outlasts that.
func TestOnlyTheHeaderOfEventsIsLimited(t *testing.T) {
	polling, resume := make(chan struct{}), make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("live") == "long-poll" {
			close(polling)
		}
		<-resume
	}))
	defer server.Close()
	client, polled := &http.Client{Transport: newTransport(10 * time.Millisecond)}, make(chan error, 1)
	go func() {
		response, err := client.Get(server.URL + "?live=long-poll")
		if err == nil {
			err = response.Body.Close()
		}
		polled <- err
	}()
	<-polling
	if _, err := client.Get(server.URL + "?live=sse"); !os.IsTimeout(err) {
		t.Errorf("SSE without an answer: %v", err)
	}
	close(resume)
	if err := <-polled; err != nil {
		t.Errorf("the long-poll: %v", err)
	}
}

func TestALongPollNoticesADeadHTTP2Connection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		dead := newTransport(responseTimeout)
		dead.others.Protocols = new(http.Protocols)
		dead.others.Protocols.SetUnencryptedHTTP2(true)
		dead.others.DialContext = func(context.Context, string, string) (net.Conn, error) { return near, nil }
		_, err := (&http.Client{Transport: dead, Timeout: time.Hour}).Get("http://127.0.0.1/s?live=long-poll")
		if err == nil || os.IsTimeout(err) {
			t.Errorf("the long-poll: %v", err)
		}
	})
}
