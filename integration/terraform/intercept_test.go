package terraform_test

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
)

// intercept returns another URL of the account, at which a function may change each response.
func (a *account) intercept(edit func(action string, response []byte) []byte) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(request))
		got := httptest.NewRecorder()
		a.ServeHTTP(got, r)
		maps.Copy(w.Header(), got.Header())
		response := edit(actionOf(r, request), got.Body.Bytes())
		if !bytes.Equal(response, got.Body.Bytes()) {
			w.Header().Del("Content-Length")
			w.Header().Del("X-Amz-Crc32")
		}
		w.WriteHeader(got.Code)
		_, _ = w.Write(response)
	}))
	a.t.Cleanup(server.Close)
	return server.URL
}
