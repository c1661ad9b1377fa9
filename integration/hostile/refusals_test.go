package hostile

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestRefusalsArrive sends requests to their end before it looks for an answer, as many
// clients and proxies do. An early refusal reaches them all the same, and no reset.
func TestRefusalsArrive(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--max-body", "4MiB"}})
	create(t.Context(), t, wire.New(server.URL()), "s")
	body := strings.Repeat("x", 16*mib)
	const fields = " HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\nContent-Length: 16777216\r\n"
	for name, row := range map[string]struct {
		request string
		want    int
	}{
		"large head":                 {"GET /v1/stream/s HTTP/1.1\r\nHost: localhost\r\nCookie: " + body[:4*mib] + "\r\n\r\n", 431},
		"many fields":                {"GET /v1/stream/s HTTP/1.1\r\nHost: localhost\r\n" + strings.Repeat("Cookie: a=b\r\n", 100_000) + "\r\n", 431},
		"broken head":                {"GET /v1/stream/s HTTP/1.1\r\nHost: localhost\r\n: \r\n\r\n" + body[:4*mib], 400},
		"unknown coding":             {"POST /v1/stream/s HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: x\r\n\r\n" + body[:4*mib], 501},
		"HTTP/1.0, too long":         {"POST /v1/stream/s" + fields + "\r\n" + body, 413},
		"HTTP/1.0, no path":          {"POST /v1/elsewhere" + fields + "\r\n" + body, 404},
		"HTTP/1.0, wrong method":     {"PATCH /v1/stream/s" + fields + "\r\n" + body, 405},
		"HTTP/1.0, small, no stream": {"POST /v1/stream/none HTTP/1.0\r\nHost: localhost\r\nContent-Type: text/plain\r\nContent-Length: 100000\r\n\r\n" + body[:100_000], 404},
		"HTTP/1.1, too long":         {"POST /v1/stream/s" + strings.Replace(fields, "1.0", "1.1", 1) + "\r\n" + body, 413},
		"HTTP/1.1 that closes":       {"POST /v1/stream/s" + strings.Replace(fields, "1.0", "1.1", 1) + "Connection: close\r\n\r\n" + body, 413},
	} {
		t.Run(name, func(t *testing.T) {
			conn := say(t, server, row.request)
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(response.Body)
			if err != nil || response.StatusCode != row.want {
				t.Errorf("%d %s, %v, want %d", response.StatusCode, text, err, row.want)
			}
		})
	}
}

func TestALongBodyIsRefusedWithTheSettingThatLimitsIt(t *testing.T) {
	harness.Parallel(t)
	for maxBody, want := range map[string]string{"1MiB": "--max-body allows 1048576", "16MiB": "--hot-bytes allows 4194304"} {
		server := harness.Start(t, harness.Config{Args: []string{"--hot-bytes", "8MiB", "--max-body", maxBody}})
		conn := say(t, server, "PUT /v1/stream/s HTTP/1.0\r\nContent-Length: 5242880\r\n\r\n"+strings.Repeat("x", 5*mib))
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		if text, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("with --max-body %s: %s, %v, want %q", maxBody, text, err, want)
		}
	}
}
