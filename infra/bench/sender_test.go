package bench

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAConnectionClosedBetweenRequestsIsAnError(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	c, err := toServer(t, server.URL).dial(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	req := request("POST", c.host, "/", nil)
	for range 100 {
		if err := expect(c, req); err != nil || c.sender == nil || !c.keptAlive {
			t.Fatalf("%v, %+v", err, c)
		}
	}
	server.CloseClientConnections()
	_, _ = c.in.Peek(1) // consumes the readiness that the close caused
	if err := expect(c, req); err == nil {
		t.Error("a closed connection had a response")
	}
}
