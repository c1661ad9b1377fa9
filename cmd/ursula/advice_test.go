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

func TestARefusalOfCtlNamesItsCredential(t *testing.T) {
	closed := problem.Problem{Status: 401, Code: "unauthenticated", Detail: "send a token"}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { problem.Write(w, closed) }))
	defer server.Close()
	t.Setenv("URSULA_TOKEN", "token")
	for secret, why := range map[string]string{"": "URSULA_TOKEN is not sent", "wrong": "the secret is refused"} {
		t.Setenv("URSULA_ADMIN_SECRET", secret)
		for _, command := range []string{"cluster status", "cluster verify", "cluster drain 1", "backup create b"} {
			code, _, stderr := ursula(t, append([]string{"ctl", "--admin", server.URL}, strings.Fields(command)...)...)
			if code != exitFailed || !strings.Contains(stderr, why) || !strings.Contains(stderr, "--secret-file") ||
				!strings.Contains(stderr, "URSULA_ADMIN_SECRET") {
				t.Errorf("%s with the secret %q: exit %d, %q", command, secret, code, stderr)
			}
		}
	}
	if _, _, stderr := ursula(t, "ctl", "bucket", "ls", "--server", server.URL); !strings.Contains(stderr, "token in URSULA_TOKEN") {
		t.Errorf("bucket ls: %q", stderr)
	}
}
