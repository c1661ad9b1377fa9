package ctlcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestARemovalWaitsUntilTheCopiesAreVerified(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) <= 2 {
			w.WriteHeader(http.StatusConflict)
			_, _ = io.WriteString(w, `{"code":"checking-copies","detail":"node 1 has read 2 of 3"}`)
			return
		}
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, `{"member_list":2}`)
	}))
	defer server.Close()
	remove := []string{"cluster", "remove", "4", "--no-wait", "--admin", server.URL}
	if _, _, err := shell(t, append(remove, "--timeout", "1ns")...); err == nil || !strings.Contains(err.Error(), "nothing is changed") {
		t.Errorf("with too little time: %v", err)
	}
	if _, said, err := shell(t, remove...); err != nil || requests.Load() != 3 || !strings.Contains(said, "has read 2 of 3") {
		t.Errorf("%v after %d requests\n%s", err, requests.Load(), said)
	}
}
