package lambda_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
)

// requests are those for objects, but for the heartbeat and the files of the access policy, which
// are read beside others.
type requests struct {
	*s3proxy.Proxy
	mu   sync.Mutex
	keys []string
}

// observe returns a proxy of a store.
func observe(t *testing.T, s3 *s3server.Server) *requests {
	t.Helper()
	seen := &requests{Proxy: s3proxy.Start(t, s3)}
	seen.Set(s3proxy.Rule{Fault: func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if !strings.Contains(r.URL.Path, "heartbeat") && !strings.Contains(r.URL.Path, "/deploy/") {
			seen.mu.Lock()
			seen.keys = append(seen.keys, r.URL.Path)
			seen.mu.Unlock()
		}
		store.ServeHTTP(w, r)
	}})
	return seen
}

// forget returns the requests since the last call.
func (r *requests) forget() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := r.keys
	r.keys = nil
	return keys
}

// blockSize is that of cold objects (docs/internals/formats).
const blockSize = 64 << 10

// rounds is how many steps follow each other. The tables of a manifest are read at the same time,
// and count as one. A table that a checkpoint has put behind the first block of its object takes a
// second request, for the object's block table.
func rounds(t *testing.T, dir string, asked []string) int {
	t.Helper()
	at := slices.IndexFunc(asked, func(key string) bool { return path.Base(key) == "root.json" })
	if at < 0 {
		return len(asked)
	}
	text, err := os.ReadFile(filepath.Join(dir, path.Base(path.Dir(asked[at])), "root.json"))
	var root struct {
		Content struct {
			Tables []struct{ Runs []struct{ Offset int } }
		}
	}
	if err == nil {
		err = json.Unmarshal(text, &root)
	}
	if err != nil {
		t.Fatal(err)
	}
	steps := len(asked) + 1
	for _, table := range root.Content.Tables {
		if steps--; table.Runs[0].Offset >= blockSize {
			steps--
		}
	}
	return steps
}
