package guard

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestABareTokenIsExplainedAndNotShown(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Authorization", "ursula_secret")
	if got := missingCredential(r).Error(); !strings.Contains(got, "has no Bearer token") || strings.Contains(got, "secret") {
		t.Error(got)
	}
}

func TestDescriptionsAreSafeInAHeader(t *testing.T) {
	if got, want := description("\"a\"\r\nb: \\é\xff"), "'a'??b: ???"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := description(strings.Repeat("a", 5000)); len(got) != maxDescription {
		t.Errorf("%d bytes", len(got))
	}
}
