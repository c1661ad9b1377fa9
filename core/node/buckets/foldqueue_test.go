package buckets

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
)

func TestBucketsGetEqualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFoldQueue()
		fill := func(bucket string, jobs int) {
			for i := range jobs {
				q.add(foldJob{name: stream.Name(fmt.Sprint(bucket, "/", i))})
			}
		}
		fill("large", 2*maxQueued)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		done := make(chan string, maxQueued)
		go q.run(ctx, func(job foldJob) {
			time.Sleep(map[string]time.Duration{"large": time.Second, "small": time.Millisecond}[job.name.Bucket()])
			done <- job.name.Bucket()
		})
		time.Sleep(10*time.Second + time.Millisecond)
		fill("small", minQueued)
		time.Sleep(2100 * time.Millisecond)
		stop()
		synctest.Wait()
		count := map[string]int{}
		for len(done) > 0 {
			count[<-done]++
		}
		if count["small"] != minQueued || len(q.jobs) > maxQueued {
			t.Errorf("done: %v; %d jobs wait", count, len(q.jobs))
		}
		time.Sleep(time.Second)
	})
}
