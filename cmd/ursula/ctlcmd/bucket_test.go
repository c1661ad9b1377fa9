package ctlcmd

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
)

func TestBuckets(t *testing.T) {
	store := httpapitest.New()
	server := httptest.NewServer(httpapi.New(httpapi.Options{
		Access: access.AllowAll{}, Writer: store, Reader: store, Tails: store, Buckets: store.Buckets(),
	}))
	defer server.Close()
	for _, step := range []struct {
		args, want string
		fails      bool
	}{
		{"create docs max_bytes=50", "", false},
		{"create docs", "", true},
		{"ls", "max_bytes=50\n", false},
		{"set docs max_bytes=100 public_read=true", "max_bytes=100\npublic_read=true\n", false},
		{"set docs public_read=null", "max_bytes=100\n", false},
		{"set docs max_bytes", "", true},
		{"set docs max_byte=1", "", true},
		{"ls", "max_bytes=100\n", false},
		{"usage docs", "streams=0\n", false},
		{"purge docs", "", false},
		{"usage docs", "", true},
	} {
		var out bytes.Buffer
		cmd := New()
		cmd.SetArgs(append([]string{"bucket", "--server", server.URL}, strings.Fields(step.args)...))
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		if err := cmd.ExecuteContext(t.Context()); (err != nil) != step.fails || !strings.Contains(out.String(), step.want) {
			t.Errorf("%s: %v\n%s", step.args, err, out.String())
		}
	}
}

func TestUsageSaysHowToListDeletedStreams(t *testing.T) {
	for count, hints := range map[string]int{"0": 0, "2": 1} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(`{"bucket_id":"docs","deleted_streams":` + count + `}`))
		}))
		defer server.Close()
		var out, messages bytes.Buffer
		cmd := New()
		cmd.SetArgs([]string{"bucket", "--server", server.URL, "usage", "docs"})
		cmd.SetOut(&out)
		cmd.SetErr(&messages)
		err := cmd.ExecuteContext(t.Context())
		if err != nil || strings.Count(messages.String(), "stream ls --deleted --bucket docs --server "+server.URL) != hints || strings.Contains(out.String(), "ls") {
			t.Errorf("%s deleted: %v, printed %q, said %q", count, err, &out, &messages)
		}
	}
}
