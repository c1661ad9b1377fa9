package webhook

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestErrorsNameOnlyTheOrigin(t *testing.T) {
	hangsUp := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer hangsUp.Close()
	client := NewClient(Policy{AllowLoopback: true}, nil, nil)
	defer client.Close()
	_, err := client.Send(t.Context(), Request{URL: hangsUp.URL + "/SECRET?key=SECRET"})
	if err == nil || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), hangsUp.URL) {
		t.Error(err)
	}
}
