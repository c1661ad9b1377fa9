package stream

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"ursula/integration/lib/testtier"
)

// Replicas must agree, whatever they have loaded, and whatever has happened since.
func TestLoadingABucketDoesNotChangeWhetherItHasStreams(t *testing.T) {
	testtier.Large(t)
	buckets := []string{"doc", "docs", "docs-a", "docs0"}
	answers := make(map[bool]int)
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		plain, indexed := NewMachine(0), NewMachine(0)
		indexed.UseIndex(newIndex(1))
		apply := func(c Command) {
			plain.Apply(new(c), nil)
			indexed.Apply(new(c), nil)
		}
		for _, bucket := range buckets {
			apply(Command{Op: OpBucket, Bucket: bucket, Fence: FenceOpen, BucketEpoch: 1})
		}
		var pending *Fetch
		for step := range 400 {
			bucket, now := buckets[random.IntN(len(buckets))], random.Int64N(2)*hour
			name := Name(fmt.Sprintf("%s/%d", bucket, random.IntN(5)))
			switch random.IntN(10) {
			case 0:
				apply(Command{Op: OpCreate, Name: name, Expiry: Forever()})
			case 1, 2:
				apply(Command{Op: OpCreate, Name: name, Expiry: Expiry{TTL: 1}})
			case 3, 4, 5:
				apply(Command{Op: OpDelete, Name: name})
			case 6:
				spillNow(t, indexed, SpillOptions{})
			default:
				if err := pending.Read(); err != nil {
					t.Fatal(err)
				}
				indexed.Admit(pending)
				pending = nil
				entry := indexed.FetchEntry(AppendToBatch(BeginBatch(nil), &Command{Op: OpBucket, Now: now, Bucket: bucket, Fence: FenceClosed}))
				if entry.ClosesFences() {
					pending = indexed.FetchBuckets(entry)
				}
				entry.Release()
			}
			for _, bucket := range buckets {
				want := plain.bucketHasStreams(bucket, now)
				if indexed.bucketHasStreams(bucket, now) != want {
					t.Fatalf("seed %d, step %d: the answer for %s is not %v", seed, step, bucket, want)
				}
				if indexed.streams.loadedBefore[bucket] != "" {
					answers[want]++
				}
			}
		}
		pending.Release()
	}
	if answers[true] == 0 || answers[false] == 0 {
		t.Errorf("answers for loaded buckets: %v", answers)
	}
}
