package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"ursula/core/stream"
	"ursula/core/stream/slot"
	"ursula/core/subscription"
)

// floorJobs is a pull-wake subscription whose record, stream and wake stream are in one group.
type floorJobs struct {
	*floor
	leader                     *Server
	subscription, jobs, events string // paths of URLs
}

func newFloorJobs(f *floor, bucket string, group uint32) floorJobs {
	inGroup := func(prefix string, key func(name string) string) string {
		for i := 0; ; i++ {
			if name := fmt.Sprint(prefix, i); slot.First(uint32(f.Plan.Config.Groups), group).HasKey(key(name)) {
				return name
			}
		}
	}
	inBucket := func(name string) string { return bucket + "/" + name }
	jobs, events := inGroup("jobs", inBucket), inGroup("wakes", inBucket)
	id := inGroup("s", func(id string) string { return slot.Home(subscription.Home(stream.SubscriptionID(bucket, id))) })
	root := "/v1/buckets/" + bucket + "/stream/"
	if bucket == stream.DefaultBucket {
		root = "/v1/stream/"
	}
	j := floorJobs{floor: f, subscription: root + "__ds/subscriptions/" + id, jobs: root + jobs, events: root + events}
	j.leader, _ = f.serversOf(inGroup("s", func(name string) string { return stream.DefaultBucket + "/" + name }))
	f.do(j.leader, http.MethodPut, j.jobs, "")
	f.do(j.leader, http.MethodPut, j.events, "")
	f.do(j.leader, http.MethodPut, j.subscription, fmt.Sprintf(`{"type":"pull-wake","streams":[%q],"wake_stream":%q}`, jobs, events))
	return j
}

// run appends a job and works on it. It returns the times of the wake, which begins with the
// append, of the claim and of the ack. Each begins on an idle cluster.
func (j floorJobs) run() (times [3]time.Duration) {
	const pause = 237 * time.Millisecond
	header, _ := j.do(j.leader, http.MethodHead, j.events, "")
	woken := make(chan error, 1)
	go func() {
		_, _, err := j.send(j.leader, http.MethodGet, j.events+"?live=long-poll&offset="+header.Get("Stream-Next-Offset"), "")
		woken <- err
	}()
	time.Sleep(pause)
	times[0] = timed(func() {
		j.do(j.leader, http.MethodPost, j.jobs, "1")
		j.must(<-woken)
	})

	time.Sleep(pause)
	var text []byte
	times[1] = timed(func() { _, text = j.do(j.leader, http.MethodPost, j.subscription+"/claim", `{"worker":"w"}`) })
	var c subscription.Claim
	j.must(json.Unmarshal(text, &c))

	time.Sleep(pause)
	ack := fmt.Sprintf(`{"wake_id":%q,"generation":%d,"done":true,"acks":[{"stream":%q,"offset":%q}]}`,
		c.WakeID, c.Generation, c.Streams[0].Path, c.Streams[0].Tail)
	times[2] = timed(func() {
		j.do(j.leader, http.MethodPost, j.subscription+"/ack", ack, "Authorization", "Bearer "+c.Token)
	})
	return times
}

// The records of buckets and of keys are each in one group, so a job is counted in every group.
func TestFloorOfAJob(t *testing.T) {
	playFloor(t, floorPlan(countedSync), countedTrip, func(f *floor) {
		f.do(f.Nodes()[0], http.MethodPut, "/acme", "")
		for _, c := range []struct {
			bucket, where string
			limit         steps
		}{
			{stream.DefaultBucket, "the built-in bucket", steps{11, 5}},
			{"acme", "a created bucket", steps{14, 5}},
		} {
			for group := range uint32(f.Plan.Config.Groups) {
				j := newFloorJobs(f, c.bucket, group)
				var parts [3][]time.Duration
				f.count(fmt.Sprintf("a job's wake, claim and ack in %s, at the leader of group %d", c.where, group), c.limit, func(int) (sum time.Duration) {
					for i, took := range j.run() {
						parts[i], sum = append(parts[i], took), sum+took
					}
					return sum
				})
				median := func(i int) steps { return stepsOf(slices.Sorted(slices.Values(parts[i]))[len(parts[i])/2]) }
				f.Report("  wake: %v; claim: %v; ack: %v", median(0), median(1), median(2))
			}
		}
	})
}
