package problem

import (
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"testing"
	"time"

	"ursula/core/httpapi/access"
)

func TestErrorsGetTheirStatusCodeAndHeaders(t *testing.T) {
	secret, unknown := errors.New("secret"), errors.New("unknown")
	table := Access(On(secret, 401, "secret-needed"), On(io.EOF, 429, "limit"), Otherwise(503, "unavailable"))
	for _, row := range []struct {
		err  error
		want string // status, code, WWW-Authenticate and Retry-After
	}{
		{access.ErrDenied, "403 not-allowed [] []"},
		{&access.Unauthenticated{Challenge: `Bearer realm="a"`}, `401 unauthenticated [Bearer realm="a"] []`},
		{fmt.Errorf("%w: no keys", access.ErrUnverifiable), "503 issuer-unavailable [] [5]"},
		{&access.Throttled{After: 3 * time.Second}, "429 too-many-requests [] [3]"},
		// The order of the table decides.
		{errors.Join(io.EOF, secret), "401 secret-needed [Bearer] []"},
		{io.EOF, "429 limit [] []"},
		{unknown, "503 unavailable [] [1]"},
	} {
		w, rule := httptest.NewRecorder(), table.Match(row.err)
		WriteError(w, row.err, rule.Problem(""))
		if got := fmt.Sprintf("%d %s %v %v", w.Code, rule.Code, w.Header().Values("WWW-Authenticate"), w.Header().Values("Retry-After")); got != row.want {
			t.Errorf("%v: %s, want %s", row.err, got, row.want)
		}
	}
	if got := Access().Match(unknown); got != Otherwise(500, "internal") {
		t.Errorf("an error without a rule: %+v", got)
	}
}
