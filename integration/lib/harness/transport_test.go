package harness

import (
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
)

func TestClosingAServerFailsNoRequestToAnother(t *testing.T) {
	before := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = before })
	http.DefaultTransport = new(http.Transport)
	ProtectDefaultTransport()

	asked, other := httptest.NewServer(http.NotFoundHandler()), httptest.NewServer(nil)
	defer asked.Close()
	// The hook runs when the connection is idle, but the response has not been delivered.
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{PutIdleConn: func(error) { other.Close() }})
	for attempt := range 2 {
		ctx := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
			if attempt > 0 && !c.Reused {
				t.Error("the other server has closed the connection")
			}
		}})
		request, err := http.NewRequestWithContext(ctx, http.MethodHead, asked.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
	}
}
