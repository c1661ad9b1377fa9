package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestATooLargeCreationSuggestsAnAppend(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	}))
	defer server.Close()
	url := server.URL + "/v1/stream/s"
	for want, args := range map[string][]string{
		"'ursula stream append'": {"stream", "create", url},
		"Send less at once":      {"stream", "snapshot", "put", url, "--at", "1"},
	} {
		var output strings.Builder
		code := run(t.Context(), args, strings.NewReader("data"), &output, &output)
		if code != exitFailed || !strings.Contains(output.String(), want) {
			t.Errorf("%s: exit code %d, printed %q", args, code, output.String())
		}
	}
}
