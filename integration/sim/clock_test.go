package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"ursula/integration/lib/wire"
)

// sceneLease is what a worker gets for a claim, and sends back to release it.
type sceneLease struct {
	WakeID     string `json:"wake_id"`
	Generation uint64 `json:"generation"`
	Token      string `json:"token"`
}

// TestALeaseOfAClockThatWasAheadEndsInTime sets the clocks of running nodes ahead for a few
// seconds, in which a worker claims a lease and dies. The next worker must get the work in time,
// and the first must be fenced.
func TestALeaseOfAClockThatWasAheadEndsInTime(t *testing.T) {
	const subscription, ttl = "__ds/subscriptions/s", 5 * time.Second
	for _, ahead := range []time.Duration{50 * time.Second, 24 * time.Hour} {
		t.Run(ahead.String(), func(t *testing.T) {
			play(t, scenePlan(3), func(s *scene) {
				s.write(1) // all groups have a leader
				client := s.client(s.Nodes()[0])
				send := func(want int, method, path, body string, into any, fields ...wire.Field) error {
					reply, err := client.Do(context.Background(), method, path, []byte(body), append(fields, wire.Type("application/json"))...)
					if err != nil || reply.Status != want {
						return fmt.Errorf("%s %s: %v (%v), want %d", method, path, reply, err, want)
					}
					if into == nil {
						return nil
					}
					return json.Unmarshal(reply.Body, into)
				}
				create := func(path, body string, into any) {
					s.must(send(http.StatusCreated, http.MethodPut, path, body, into))
				}
				claim := func(l *sceneLease) error {
					return send(http.StatusOK, http.MethodPost, subscription+"/claim", `{"worker":"w"}`, l)
				}
				release := func(l sceneLease, want int) error {
					body := fmt.Sprintf(`{"wake_id":%q,"generation":%d}`, l.WakeID, l.Generation)
					return send(want, http.MethodPost, subscription+"/release", body, nil, wire.Field{Name: "Authorization", Value: "Bearer " + l.Token})
				}

				s.setClocks(ahead)
				var created struct {
					At time.Time `json:"created_at"`
				}
				create("wakes", "", nil)
				create(subscription, fmt.Sprintf(`{"type":"pull-wake","pattern":"jobs/*","wake_stream":"wakes","lease_ttl_ms":%d}`, ttl.Milliseconds()), &created)
				if time.Until(created.At) < ahead/2 {
					s.must(fmt.Errorf("the subscription was created at %v, which is not by the node's clock", created.At))
				}
				create("jobs/1", "[1]", nil)
				var first, second sceneLease
				s.await(func() error { return claim(&first) })
				time.Sleep(ttl / 2)
				s.setClocks(0)

				// The driver notices at the lease's timer, and may then allow one more lease.
				s.by(time.Now().Add(2*ttl), func() error { return claim(&second) })
				s.must(release(first, http.StatusConflict))
				s.must(release(second, http.StatusNoContent))
			})
		})
	}
}

// setClocks steps the wall clocks of all nodes, while they run.
func (s *scene) setClocks(ahead time.Duration) {
	s.Logf("the clocks are ahead by %v", ahead)
	for _, n := range s.Nodes() {
		n.clockAhead.Store(int64(ahead))
	}
}
