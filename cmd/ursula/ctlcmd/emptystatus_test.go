package ctlcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/control/admin/admintest"
)

func TestAnEmptyStatusLeavesNoMemberOutOfARollout(t *testing.T) {
	t.Chdir(t.TempDir())
	_, urls := serve(t, admintest.New(3, 6))
	first, _ := url.Parse(strings.Split(urls, ",")[0])
	var started atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if started.Swap(true) {
			httputil.NewSingleHostReverseProxy(first).ServeHTTP(w, r)
		} else {
			_, _ = io.WriteString(w, `{"node":"1"}`)
		}
	}))
	defer server.Close()
	if _, _, err := shell(t, "rollout", "plan", "--admin", server.URL); err == nil || !strings.Contains(err.Error(), "--admin does not name node") {
		t.Errorf("a plan for one of three members: %v", err)
	}
}
