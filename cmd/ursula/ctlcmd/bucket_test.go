package ctlcmd

import (
	"bytes"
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
