package streamcmd

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/cmd/ursula/usage"
)

func TestTheQueryOfAURLIsHonoured(t *testing.T) {
	url := newServer(t, 0).create(typeJSON)
	at := strings.TrimSpace(do(t, "1", "append", url))
	do(t, "[2,3]", "append", url, "--close")
	for args, want := range map[string]string{
		"read " + url + "?offset=" + at:                        "2\n3\n",
		"read " + url + "?offset=" + at + " --from " + at:      "2\n3\n",
		"tail " + url + "?live=long-poll&offset=" + at:         "2\n3\n",
		"read " + url + "?max_bytes=1&offset=" + at + " --raw": "[2][3]",
	} {
		if got := do(t, "", strings.Fields(args)...); got != want {
			t.Errorf("%s printed %q, want %q", args, got, want)
		}
	}
}

func TestTokenAndUnknownParametersGoWithEveryRequest(t *testing.T) {
	t.Setenv("URSULA_TOKEN", "other")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("tenant") != "a b" || r.Header.Get("Authorization") != "Bearer signed" {
			t.Errorf("%s %s with %q", r.Method, r.URL, r.Header.Get("Authorization"))
		}
		w.Header().Set("Content-Type", typeText)
		w.Header().Set("Stream-Next-Offset", "1")
		w.Header().Set("Stream-Closed", "true")
		if r.Method == http.MethodGet {
			io.WriteString(w, "x")
		}
	}))
	defer server.Close()
	for _, name := range []string{"create", "append", "read", "tail", "head", "close", "delete"} {
		do(t, "x", name, server.URL+"/s?tenant=a+b&token=signed")
	}
}

func TestInputThatCannotBeHonouredIsRefused(t *testing.T) {
	s := newServer(t, 0)
	for _, args := range []string{
		"read URL?tail_records=1", "tail URL?record=0", "read URL?live=sse", "tail URL?live=soon", "read URL?cursor=1",
		"read URL?offset=now --from -1", "read URL?offset=1&offset=2", "read URL?offset=", "read URL?max_bytes=many",
		"read URL?token=", "read URL?token=secret&token=secret", "read URL?token=secret;a", "read URL?token=secret#a",
		"append URL?offset=1", "delete URL?offset=1", "create URL?live=sse", "head URL?max_bytes=1", "close URL?record=1",
		"ls --server URL?token=secret", "watch ** --server URL?a",
		"create URL --ttl 7d --expires-at 2030-01-31T12:00:00Z",
	} {
		_, err := runCommand(t.Context(), strings.NewReader("x"), io.Discard, strings.Fields(strings.Replace(args, "URL", s.root+"s", 1))...)
		if _, mistake := errors.AsType[*usage.Error](err); !mistake || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestInputWithoutEffectIsReported(t *testing.T) {
	s := newServer(t, 0)
	url := s.create(typeText)
	for args, want := range map[string]string{
		"append URL --lines --epoch 1":                                    "--epoch has no effect",
		"append URL --producer p":                                         "--producer has no effect",
		"read URL --attempts 0":                                           "means the default",
		"read " + strings.Replace(url, "//", "//ann@", 1) + "?token=t":    "a token is sent instead",
		"append URL --lines --producer=":                                  "--producer is empty",
		"create URL2 --ttl 0":                                             "no time to live",
		"ls chat/* --server " + strings.TrimSuffix(s.root, "/v1/stream/"): "not a pattern",
	} {
		stderr, err := runCommand(t.Context(), strings.NewReader("x"), io.Discard, strings.Fields(strings.Replace(args, "URL", url, 1))...)
		if err != nil || !strings.Contains(stderr, want) {
			t.Errorf("%s: %v, said %q", args, err, stderr)
		}
	}
}
