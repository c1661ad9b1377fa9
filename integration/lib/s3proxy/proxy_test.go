package s3proxy_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// TestFaults asks the server for its health, a path that needs no signature, through the
// proxy, and sees what comes of each fault.
func TestFaults(t *testing.T) {
	server := s3server.Start(t)
	proxy, client := s3proxy.Start(t, server), server.Client
	client.Transport.(*http.Transport).DisableKeepAlives = true // or it repeats what was cut
	released := make(chan struct{})
	close(released)
	for name, row := range map[string]struct {
		fault  s3proxy.Fault
		status int
		body   string
		failed bool
	}{
		"none":     {nil, 200, "OK", false},
		"refused":  {s3proxy.Refuse(503, "SlowDown"), 503, "<Code>SlowDown</Code>", false},
		"cut":      {s3proxy.Cut(), 0, "", true},
		"lost":     {s3proxy.LoseAnswer(), 0, "", true},
		"half":     {s3proxy.Truncate(), 200, "O", true},
		"released": {s3proxy.Hold(released), 200, "OK", false},
		"delayed":  {s3proxy.Delay(1), 200, "OK", false},
		"each":     {s3proxy.Every(1, s3proxy.LoseAnswer()), 0, "", true},
		"second":   {s3proxy.Every(2, s3proxy.LoseAnswer()), 200, "OK", false},
	} {
		proxy.Set(s3proxy.Rule{Op: s3proxy.Get, Key: "health", Times: 1, Fault: row.fault})
		status, body, err := get(client, proxy.URL+"/health")
		if status != row.status || !strings.Contains(body, row.body) || (err != nil) != row.failed {
			t.Errorf("%s: %d %q, %v", name, status, body, err)
		}
		if status, _, err := get(client, proxy.URL+"/health"); status != 200 || err != nil {
			t.Errorf("after %s: %d, %v", name, status, err)
		}
	}
	if n := proxy.Count(s3proxy.Get); n != 18 || proxy.Count(s3proxy.Any) != n || proxy.Count(s3proxy.Put) != 0 {
		t.Errorf("%d requests were counted, not 18", n)
	}
}

func get(client *http.Client, url string) (int, string, error) {
	response, err := client.Get(url)
	if err != nil {
		return 0, "", err
	}
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, string(body), errors.Join(err, response.Body.Close())
}
