package main

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
)

func TestAnUpstreamWithoutTheFunctionsChecksRefuses(t *testing.T) {
	open, tokens := config.Access{Auth: config.AuthNone}, config.Access{Auth: config.AuthTokens}
	rules := config.Access{Auth: config.AuthTokens, Policy: "policy.toml"}
	for _, row := range []struct {
		function, node config.Access
		want           int
	}{
		{open, open, 201}, {open, rules, 201}, {tokens, rules, 201}, {rules, rules, 201},
		{tokens, open, 403}, {rules, open, 403}, {rules, tokens, 403},
	} {
		settings, streams := config.Default(), httpapitest.New()
		settings.Access = row.node
		o := settings.Responses()
		o.Reader, o.Writer, o.Access = streams, streams, access.AllowAll{}
		node := httptest.NewServer(httpapi.New(o))
		t.Cleanup(node.Close)

		settings.Access, settings.Forward = row.function, node.URL
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPut, "/v1/stream/s", nil)
		r.Header.Set("Connection", "Ursula-Required-Setting") // asks proxies to drop it
		w := httptest.NewRecorder()
		newHandler(settings, nil, missing{}, slog.New(slog.DiscardHandler)).URL.ServeHTTP(w, r)
		if w.Code != row.want || w.Code == http.StatusForbidden && !strings.Contains(w.Body.String(), "same access settings") {
			t.Errorf("%+v: %d %s", row, w.Code, w.Body)
		}
	}
}
