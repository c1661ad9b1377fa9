package redact_test

import (
	"fmt"
	"io"
	"net/url"
	"testing"

	"ursula/core/base/redact"
)

func TestQuery(t *testing.T) {
	for query, want := range map[string]string{
		"":                                 "",
		"offset=-1&live=sse&prefix=a%2Fb":  "offset=-1&live=sse&prefix=a%2Fb",
		"token=secret&live=sse&token=more": "token=REDACTED&live=sse&token=REDACTED",
		"sig=secret&access_token=secret":   "sig=REDACTED&access_token=REDACTED",
		"%74oken=secret&Offset=secret":     "%74oken=REDACTED&Offset=REDACTED",
		"offset=-1?token=secret":           "offset=REDACTED",
		"offset=-1%26token%3dsecret":       "offset=REDACTED",
		"secret&c2VjcmV0MQ==":              "REDACTED&REDACTED",
	} {
		if got := redact.Query(query); got != want {
			t.Errorf("%q: %q, want %q", query, got, want)
		}
	}
}

func TestTexts(t *testing.T) {
	wrapped := fmt.Errorf("deliver: %w", &url.Error{Op: "Post", URL: `https://ann:se@cret@example.com/hook?key=se "cret`, Err: io.EOF})
	for text, want := range map[string]string{
		wrapped.Error(): `deliver: Post "https://REDACTED@example.com/hook?REDACTED": EOF`,
		"http://a/x?secret and HTTPS://b#secret fail":     "http://a/x?REDACTED and HTTPS://b#REDACTED fail",
		"is http://127.0.0.1:4437/v1/stream/a@b running?": "is http://127.0.0.1:4437/v1/stream/a@b running?",
	} {
		if got := redact.NewTexts().Redact(text); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
