package guard_test

import (
	"net/http"
	"testing"

	"ursula/core/httpapi/access"
)

func TestAProbeIsDecidedButNotRecorded(t *testing.T) {
	f := newFixture(t, annReads)
	for _, row := range []struct {
		credential, name string
		allowed          bool
	}{
		{"ann", "v1/a", true}, {"bob", "v1/a", false}, {"", "v1/a", false}, {"forged", "v1/a", false},
		{"", "v1/news", true}, {"", "open/a", true}, {"bob", "open/a", true},
	} {
		if _, err := f.Allow(access.Probe(f.request(http.MethodHead, row.credential)), access.Read, row.name); (err == nil) != row.allowed {
			t.Errorf("%+v: %v", row, err)
		}
	}
	if f.Refused() != 0 || f.log.Len() != 0 {
		t.Errorf("%d refusals were counted, and the log is\n%s", f.Refused(), &f.log)
	}
}
