package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi/problem"
)

func TestRefusalsHaveTheReasonAndAdvice(t *testing.T) {
	t.Setenv("URSULA_TOKEN", "")
	for want, p := range map[string]problem.Problem{
		"URSULA_TOKEN":         {Status: 401, Code: "unauthenticated", Detail: "the token has expired"},
		"policy file":          {Status: 403, Code: "not-allowed", Detail: "ann may not do that"},
		"ursula stream create": {Status: 404, Code: "stream-not-found", Detail: "no such stream"},
		"ctl bucket usage":     {Status: 429, Code: "bucket-full", Detail: "max_bytes is 10"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { problem.Write(w, p) }))
		url := strings.Replace(server.URL, "//", "//ann:password@", 1) + "/s"
		for _, name := range []string{"create", "append", "read", "tail", "head", "close", "delete"} {
			code, _, stderr := ursula(t, "stream", name, url, "--attempts=1")
			if code != exitFailed || !strings.Contains(stderr, p.Detail) || !strings.Contains(stderr, want) || strings.Contains(stderr, "password") {
				t.Errorf("%s: exit %d, %q", name, code, stderr)
			}
		}
		server.Close()
	}
}
