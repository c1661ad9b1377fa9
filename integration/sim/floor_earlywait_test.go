package sim

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/wire"
)

// earlyWait is how long an early append waits for its predecessor.
const earlyWait = 500 * time.Millisecond

func playOnBothFronts(t *testing.T, scenario func(*floor)) {
	t.Parallel()
	for _, front := range []config.HTTPFront{config.HTTPFast, config.HTTPStandard} {
		t.Run(string(front), func(t *testing.T) {
			p := floorPlan(time.Millisecond)
			p.Config.HTTPFront = front
			playFloor(t, p, time.Millisecond, scenario)
		})
	}
}

// numbered returns a producer's appends, each of which stores its number and a space.
func numbered(producer string, seqs ...int) (posts []wire.Post) {
	for _, seq := range seqs {
		posts = append(posts, wire.Post{Body: fmt.Appendf(nil, "%d ", seq), Fields: wire.Producer(producer, 0, seq)})
	}
	return posts
}

// startPipeline sends appends on a new connection. The result waits for their statuses, which end
// at a broken connection.
func (f *floor) startPipeline(to *Server, name string, posts []wire.Post) func() (statuses []int) {
	var replies []wire.Reply
	var sending sync.WaitGroup
	sending.Go(func() { replies, _ = f.scene.client(to).Pipeline(context.Background(), name, posts) })
	return func() (statuses []int) {
		sending.Wait()
		for _, reply := range replies {
			statuses = append(statuses, reply.Status)
		}
		return statuses
	}
}

func (f *floor) createForEarlyAppends(name string) (leader, follower *Server) {
	leader, follower = f.serversOf(name)
	f.succeed(f.scene.client(leader).Create(context.Background(), name, nil))
	return leader, follower
}

func (f *floor) requireStatuses(got []int, want ...int) {
	if !slices.Equal(got, want) {
		f.must(fmt.Errorf("the statuses are %v, want %v", got, want))
	}
}

func (f *floor) requireStored(at *Server, name, want string) {
	if got := f.succeed(f.scene.client(at).ReadAll(context.Background(), name)).Body; string(got) != want {
		f.must(fmt.Errorf("%s has %q, want %q", name, got, want))
	}
}

// TestFloorOfADistantProducer has a producer that works like the official one: it has five requests
// in flight, and after a gap it resends an append once the previous one is acknowledged.
func TestFloorOfADistantProducer(t *testing.T) {
	const trip, every, tokens, overtaken = 80 * time.Millisecond, 25 * time.Millisecond, 120, 10
	playFloor(t, floorPlan(time.Millisecond), time.Millisecond, func(f *floor) {
		f.createForEarlyAppends("s")
		for role, servers := range map[string][]*Server{"an edge": f.Edges(), "all servers in turn": f.Servers()} {
			delays, inFlight := make([]time.Duration, tokens), make(chan struct{}, 5)
			began, previous := time.Now(), make(chan struct{})
			close(previous)
			var sending sync.WaitGroup
			for seq := range tokens {
				written := began.Add(time.Duration(seq) * every)
				time.Sleep(time.Until(written))
				inFlight <- struct{}{}
				before, acknowledged := previous, make(chan struct{})
				previous = acknowledged
				send := func() bool {
					time.Sleep(trip / 2)
					defer time.Sleep(trip / 2)
					post := numbered(role, seq)[0]
					reply, err := f.scene.client(servers[seq%len(servers)]).Append(context.Background(), "s", post.Body, post.Fields...)
					delays[seq] = time.Since(written)
					return err == nil && reply.Status == http.StatusOK
				}
				sending.Go(func() {
					defer func() { <-inFlight }()
					defer close(acknowledged)
					if seq == overtaken {
						time.Sleep(trip) // for a new connection
					}
					if send() {
						return
					}
					if <-before; !send() {
						f.Fail(fmt.Errorf("append %d fails in its turn", seq))
					}
				})
			}
			sending.Wait()
			last := delays[tokens-1]
			slices.Sort(delays)
			median := delays[tokens/2]
			f.Report("a distant producer's median delay at %s: %.2f of its round trips", role, float64(median)/float64(trip))
			if max(median, last) > trip*3/4 {
				f.Fail(fmt.Errorf("at %s, the median delay is %v and the last one %v", role, median, last))
			}
		}
	})
}

func TestFloorOfAnEarlyAppendAtEachServer(t *testing.T) {
	playOnBothFronts(t, func(f *floor) {
		for _, receiver := range f.Servers() {
			for _, other := range f.Servers() {
				name := fmt.Sprint("waits-at-", receiver, "-for-", other)
				f.createForEarlyAppends(name)
				early := f.startPipeline(receiver, name, numbered("p", 1, 2))
				time.Sleep(earlyWait / 5)
				took := timed(func() {
					f.requireStatuses(f.startPipeline(other, name, numbered("p", 0))(), 200)
					f.requireStatuses(early(), 200, 200)
				})
				if took > 30*time.Millisecond {
					f.must(fmt.Errorf("%s ended %v after its predecessor was sent", name, took))
				}
				f.requireStored(receiver, name, "0 1 2 ")
			}
		}
	})
}

func TestFloorNoRequestOvertakesAnEarlyAppend(t *testing.T) {
	playOnBothFronts(t, func(f *floor) {
		plain, others := []wire.Post{{Body: []byte("x ")}}, []wire.Post{{Body: []byte("x "), Fields: wire.Producer("q", 0, 0)}}
		conditional := []wire.Post{{Body: []byte("x "), Fields: []wire.Field{{Name: "Stream-Expected-Offset", Value: "-1"}}}}
		for i, later := range [][]wire.Post{plain, others, conditional} {
			name := fmt.Sprint("s", i)
			leader, _ := f.createForEarlyAppends(name)
			early := f.startPipeline(leader, name, append(numbered("p", 1, 2), later...))
			time.Sleep(earlyWait / 5)
			f.requireStatuses(f.startPipeline(leader, name, numbered("p", 0))(), 200)
			switch statuses := early(); {
			case i == 2: // an event loop leaves this one for later, when the stream is not empty
				f.requireStatuses(statuses[:2], 200, 200)
				f.requireStored(leader, name, "0 1 2 ")
			case statuses[0] == http.StatusOK:
				f.requireStored(leader, name, "0 1 2 x ")
			default: // all three were proposed together, so none has waited
				f.requireStored(leader, name, "x 0 ")
			}
		}
	})
}

// A refusal from before the waiting append would say that the stream has forgotten the producer.
func TestFloorNoRefusalOvertakesAnEarlyAppend(t *testing.T) {
	playOnBothFronts(t, func(f *floor) {
		leader, _ := f.createForEarlyAppends("s")
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() {
			time.Sleep(earlyWait / 5)
			f.startPipeline(leader, "s", numbered("p", 0))()
		})
		replies, err := f.scene.client(leader).Pipeline(context.Background(), "s", numbered("p", 1, 50))
		f.must(err)
		f.requireStatuses([]int{replies[0].Status, replies[1].Status}, 200, 409)
		if got := replies[1].Header.Get("Producer-Expected-Seq"); got != "2" {
			f.must(fmt.Errorf("the number %s is expected after 1 was acknowledged", got))
		}
	})
}

func TestFloorOfAPipelineAfterAGap(t *testing.T) {
	playOnBothFronts(t, func(f *floor) {
		leader, _ := f.createForEarlyAppends("s")
		seqs, want := make([]int, 20), "0 "
		for i := range seqs {
			seqs[i], want = i+1, want+fmt.Sprint(i+1, " ")
		}
		// An event loop takes the appends with a condition one at a time.
		serial := slices.Concat(numbered("p", 1, 2, 3), numbered("q", 1, 2, 3))
		for i := range serial {
			serial[i].Fields = append(serial[i].Fields, wire.Field{Name: "Stream-Expected-Offset", Value: "-1"})
		}
		for _, posts := range [][]wire.Post{numbered("p", seqs...), serial} {
			took := timed(func() {
				f.requireStatuses(f.startPipeline(leader, "s", posts)(), slices.Repeat([]int{409}, len(posts))...)
			})
			if took < earlyWait || took > earlyWait*5/4 {
				f.must(fmt.Errorf("%d refusals took %v", len(posts), took))
			}
		}
		early := f.startPipeline(leader, "s", numbered("p", seqs...))
		time.Sleep(earlyWait / 5)
		f.requireStatuses(f.startPipeline(leader, "s", numbered("p", 0))(), 200)
		f.requireStatuses(early(), slices.Repeat([]int{200}, len(seqs))...)
		f.requireStored(leader, "s", want)
	})
}

// sendEarlyUntil has a producer append to streams of every group at an edge, always the second of
// two appends first, until a change is over. Each answer must match what the stream then has.
func (f *floor) sendEarlyUntil(change func()) {
	ctx, edge := context.Background(), f.Edges()[0]
	changed, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for i := range 8 {
		name := fmt.Sprint("s", i)
		f.succeed(f.scene.client(edge).Create(ctx, name, nil))
		writers.Go(func() {
			insist := func(seq int) (status int) {
				for range 100 {
					if got := f.startPipeline(edge, name, numbered("p", seq))(); len(got) == 1 && got[0] < 300 {
						return got[0]
					}
					time.Sleep(100 * time.Millisecond)
				}
				return 0
			}
			var want strings.Builder
			for seq := 0; changed.Err() == nil; seq += 2 {
				early := f.startPipeline(edge, name, numbered("p", seq+1))
				time.Sleep(earlyWait / 3)
				insist(seq)
				statuses := early()
				again := insist(seq + 1)
				if len(statuses) != 1 || statuses[0] == 409 && again != 200 || statuses[0] == 200 && again != 204 {
					f.Fail(fmt.Errorf("%s: append %d got %v, and then %d", name, seq+1, statuses, again))
				}
				fmt.Fprint(&want, seq, " ", seq+1, " ")
			}
			if reply, err := f.scene.client(edge).ReadAll(ctx, name); err != nil || string(reply.Body) != want.String() {
				f.Fail(fmt.Errorf("%s has %v (%v), want %q", name, reply, err, want.String()))
			}
		})
	}
	defer writers.Wait()
	defer stop()
	time.Sleep(earlyWait / 2)
	change()
	time.Sleep(2 * time.Second)
}

func TestFloorEarlyAppendsOutlastALeader(t *testing.T) {
	playFloor(t, floorPlan(time.Millisecond), time.Millisecond, func(f *floor) {
		f.sendEarlyUntil(func() {
			f.Nodes()[1].Kill()
			time.Sleep(5 * time.Second)
		})
	})
}

func TestFloorEarlyAppendsOutlastASplit(t *testing.T) {
	p := floorPlan(time.Millisecond)
	p.Nodes, p.PerNode, p.Config.Groups, p.Config.Cold.Store.URL = 4, 1, 2, StoreURL
	playFloor(t, p, time.Millisecond, func(f *floor) {
		f.sendEarlyUntil(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			if !f.Split(ctx) {
				f.must(errors.New("no group has split"))
			}
		})
	})
}

// The appends behind an early one wait with it, whether the server has read them or not.
func TestFloorNoCancelledPipelineEntersTheNextStream(t *testing.T) {
	playOnBothFronts(t, func(f *floor) {
		ctx := context.Background()
		for i, receiver := range f.Servers() {
			name := fmt.Sprint("regenerated-", i)
			leader, _ := f.createForEarlyAppends(name)
			old := numbered("p", 1, 2, 3, 4, 5, 6, 7)
			for i := range old {
				old[i].Body = []byte("old ")
			}
			// An event loop does not take an append with this header, nor those behind it.
			old[4].Fields = append(old[4].Fields, wire.Field{Name: "Stream-Expected-Offset", Value: "-1"})
			cancelled := f.startPipeline(receiver, name, old)
			time.Sleep(earlyWait / 5)
			// Another writer's append makes the wait ignore changes for a while.
			f.succeed(f.scene.client(leader).Append(ctx, name, []byte("x ")))
			time.Sleep(earlyWait / 50)
			f.succeed(f.scene.client(leader).Delete(ctx, name))
			f.createForEarlyAppends(name)
			for seq := range 8 {
				f.requireStatuses(f.startPipeline(leader, name, numbered("p", seq))(), 200)
				time.Sleep(earlyWait / 20)
			}
			if statuses := cancelled(); len(statuses) > 4 || slices.Contains(statuses, 200) {
				f.must(fmt.Errorf("the cancelled appends got %v, want at most four refusals", statuses))
			}
			f.requireStored(leader, name, "0 1 2 3 4 5 6 7 ")
		}
	})
}
