package streamcopy

import (
	"net/http"
	"testing"
	"time"

	"ursula/core/client"
)

func TestAJobWaitsForRoomOnlyOnce(t *testing.T) {
	from, to := newSites(t)
	for _, name := range []string{"s/a", "s/b", "s/c"} {
		from.create(name, asText, "data")
	}
	creates := 0
	to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.Method != http.MethodPut {
			return serve(), nil
		}
		creates++
		return refusal(http.StatusTooManyRequests, "bucket-full"), nil
	}
	r := newRun(from, to, false)
	r.To.Options.Retry = client.Retry{Attempts: 4, First: time.Nanosecond, OnFailure: func(error) {}}
	r.finish(t, false, "3 failed")
	expect(t, "creates", creates, 4+1+1)
}
