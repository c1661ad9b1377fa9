package replay

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"ursula/integration/lib/harness"
)

// BenchmarkSDK has the SDK's open() and the official client read two million short tokens.
func BenchmarkSDK(b *testing.B) {
	node := harness.Start(b, harness.Config{})
	w, digest := newWriter(b, node.URL()), sha256.New()
	for range 20 {
		tokens := make([][]byte, 100_000)
		for i := range tokens {
			word := w.word()
			tokens[i] = []byte(`"` + word + `"`)
			fmt.Fprintln(digest, word)
		}
		w.json("tokens", tokens)
	}
	target, err := url.Parse(node.URL())
	check(b, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport, forward.ErrorLog = &http.Transport{DisableCompression: true}, log.New(io.Discard, "", 0)
	for _, client := range []string{"official", "sdk"} {
		var sent atomic.Int64
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			forward.ServeHTTP(pacedWriter{w, func(n int) { sent.Add(int64(n)) }}, r)
		}))
		cmd := exec.CommandContext(b.Context(), "node", "open.mjs", setting(b, "BENCH_SDK"), client, proxy.URL, "tokens")
		cmd.Stderr = os.Stderr
		output, err := cmd.Output()
		check(b, err)
		proxy.Close()
		var got struct {
			Digest      string
			Memory, CPU float64
		}
		check(b, json.Unmarshal(output, &got))
		if got.Digest != fmt.Sprintf("%x", digest.Sum(nil)) {
			b.Fatalf("%s: %v", client, errDiffers)
		}
		record(b, "open", client, figure{"download", float64(sent.Load()) / 1e6, "MB"}, figure{"memory", got.Memory / 1e6, "MB"}, figure{"CPU", got.CPU, "s"})
	}
}
