package archive_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/cold/manifest/manifesttest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/observed"
	"ursula/core/routing"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/integration/lib/testtier"
)

// living is a node that goes on, and a bucket that has its checkpoints.
func living(t *testing.T, checkpoints time.Duration) (*node.Node, *observed.Conditional) {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
	if err != nil {
		t.Fatal(err)
	}
	counted := observed.NewConditional(b, observed.Options{})
	n, err := node.Open(t.Context(), node.Options{
		FS:              faultfs.New(),
		Dir:             "data",
		Engine:          node.RaftWAL,
		Groups:          3,
		Shards:          1,
		SegmentBytes:    1 << 20,
		Watermarks:      cold.Watermarks{Flush: 32 << 20, Evict: 48 << 20, Reject: 64 << 20},
		Objects:         func() (node.Objects, error) { return shared{counted}, nil },
		CheckpointEvery: checkpoints,
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	return n, counted
}

func stop(t *testing.T, n *node.Node) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

func read(t *testing.T, b objstore.Conditional, stale archive.StaleReads) *archive.Reader {
	t.Helper()
	r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: b, StaleReads: stale})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// lives is when an incarnation of a name was there. Its content names it.
type lives struct {
	name        stream.Name
	number      int
	began, gone time.Time // gone is zero while it is there
}

func (l *lives) content() string { return fmt.Sprintf("%s is number %d\n", l.name, l.number) }

// TestAReaderSeesWhatWasThereAMomentAgo makes and deletes streams for an hour, and splits their
// groups. What a reader of the bucket says of a name was true within the last 30 seconds, and "not
// there yet" ends with the next checkpoint.
func TestAReaderSeesWhatWasThereAMomentAgo(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const late, checkpoints = 30 * time.Second, 2 * time.Minute
		n, b := living(t, checkpoints)
		defer stop(t, n)
		time.Sleep(late)
		r, rng := read(t, b, archive.Refuse), rand.New(rand.NewPCG(1, 2))
		history, said := make(map[stream.Name][]*lives), make(map[string]int)
		for number := range 1000 {
			if number%100 == 50 {
				if _, err := n.Splitter().Split(t.Context(), rng.Uint32N(uint32(3+number/100)), rng.IntN(4) == 0); err != nil && !errors.Is(err, routing.ErrFull) {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Duration(rng.IntN(7000)) * time.Millisecond)
			name := stream.Name(fmt.Sprintf("v1/%d", rng.IntN(8)))
			all := history[name]
			if len(all) == 0 || !all[len(all)-1].gone.IsZero() {
				life := &lives{name: name, number: number, began: time.Now()}
				create(t, n, &stream.Command{Name: name, Data: []byte(life.content())})
				history[name] = append(all, life)
			} else if rng.IntN(4) == 0 {
				if err := n.Delete(t.Context(), name); err != nil {
					t.Fatal(err)
				}
				all[len(all)-1].gone = time.Now()
			}
			name = stream.Name(fmt.Sprintf("v1/%d", rng.IntN(8)))
			said[checkRead(t, r, name, history[name], late, checkpoints)]++
		}
		if len(said) < 3 {
			t.Errorf("the reader said only %v", said)
		}
		if h, _, err := manifest.ReadHeartbeat(t.Context(), b); err != nil || len(h.Groups) < 8 {
			t.Errorf("the heartbeat has %d groups, %v", len(h.Groups), err)
		}
	})
}

// checkRead reads a stream, checks the answer, and says which one it was.
func checkRead(t *testing.T, r *archive.Reader, name stream.Name, all []*lives, late, checkpoints time.Duration) string {
	t.Helper()
	page, err := r.Read(t.Context(), name, store.ReadRequest{Max: 1 << 20})
	since := time.Now().Add(-late)
	switch {
	case errors.Is(err, store.ErrUnavailable):
		if len(all) > 0 && all[len(all)-1].gone.IsZero() && time.Since(all[len(all)-1].began) > checkpoints+late {
			t.Errorf("%s has been there for %v: %v", name, time.Since(all[len(all)-1].began), err)
		}
		return "not yet"
	case errors.Is(err, stream.ErrNotFound):
		if len(all) > 0 && all[len(all)-1].gone.IsZero() && all[len(all)-1].began.Before(since) {
			t.Errorf("%s is there: %v", name, err)
		}
		return "not found"
	case err != nil:
		t.Fatal(err)
	}
	defer page.Release()
	if page.UpToDate() || page.Info.Age == 0 || page.Info.Age > int64(late/time.Second) {
		t.Errorf("a page of an open stream has age %d", page.Info.Age)
	}
	if err := page.Advance(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, l := range all {
		if l.content() == string(page.Parts[0]) && (l.gone.IsZero() || l.gone.After(since)) {
			return "content"
		}
	}
	t.Errorf("%s has %q, which was not there for %v", name, page.Parts[0], late)
	return "wrong"
}

func TestNobodyConfirmsAnything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Minute)
		for _, name := range []stream.Name{"v1/open", "v1/closed", "v1/deleted"} {
			create(t, n, &stream.Command{Name: name, Data: []byte("text"), Close: name == "v1/closed"})
		}
		time.Sleep(90 * time.Second) // between two checkpoints
		if err := n.Delete(t.Context(), "v1/deleted"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second)
		synctest.Wait()
		stop(t, n)
		careful, bold := read(t, b, archive.Refuse), read(t, b, archive.Serve)
		if info, err := careful.Head(t.Context(), "v1/closed"); err != nil || info.Age != 0 {
			t.Errorf("a closed stream, soon after: age %d, %v", info.Age, err)
		}
		time.Sleep(time.Minute)
		for _, name := range []stream.Name{"v1/open", "v1/closed"} {
			if _, err := careful.Read(t.Context(), name, store.ReadRequest{Max: 9}); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("%s, read carefully: %v", name, err)
			}
			page, err := bold.Read(t.Context(), name, store.ReadRequest{Max: 9})
			if err != nil || page.Info.Age < 60 || page.Info.Age > 75 || page.UpToDate() {
				t.Fatalf("%s: %+v, %v", name, page, err)
			}
			page.Release()
		}
		if _, err := bold.Head(t.Context(), "v1/deleted"); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("a deleted stream: %v", err)
		}
		if _, err := bold.Head(t.Context(), "v1/none"); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("a stream that may have been made since: %v", err)
		}
	})
}

// TestOffsetsThatTheBucketDoesNotKnow has clients come with what a node has told them.
func TestOffsetsThatTheBucketDoesNotKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Hour)
		defer stop(t, n)
		info := create(t, n, &stream.Command{Name: "v1/a", Data: []byte("text")})
		// A backup forces a checkpoint.
		if err := n.Cold().Backups.CreateBackup(t.Context(), "b", "r"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second)
		r := read(t, b, archive.Refuse)
		for what, c := range map[string]struct {
			request store.ReadRequest
			want    error
		}{
			"the middle":            {store.ReadRequest{From: info.At(2)}, nil},
			"the tail":              {store.ReadRequest{From: info.At(4)}, store.ErrUnavailable},
			"behind the tail":       {store.ReadRequest{From: info.At(9)}, store.ErrUnavailable},
			"now":                   {store.ReadRequest{Now: true}, store.ErrUnavailable},
			"a later incarnation":   {store.ReadRequest{From: stream.Offset{Position: 2, Incarnation: info.ID + 1}}, store.ErrUnavailable},
			"an earlier one":        {store.ReadRequest{From: stream.Offset{Position: 2, Incarnation: info.ID - 1}}, stream.ErrForeignOffset},
			"the end of an earlier": {store.ReadRequest{From: stream.Offset{Position: 4, Incarnation: info.ID - 1}}, stream.ErrForeignOffset},
		} {
			c.request.Max = 9
			page, err := r.Read(t.Context(), "v1/a", c.request)
			if !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", what, err, c.want)
			}
			page.Release()
		}
	})
}

// TestManyDeletions deletes more streams than a heartbeat can name, long before the next checkpoint
// is due.
func TestManyDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Hour)
		defer stop(t, n)
		long := func(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/%d%s", i, strings.Repeat("x", 900))) }
		for i := range 600 {
			create(t, n, &stream.Command{Name: long(i), Data: []byte("text")})
		}
		// A backup forces a checkpoint.
		if err := n.Cold().Backups.CreateBackup(t.Context(), "b", "r"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second)
		r := read(t, b, archive.Refuse)
		if _, err := r.Head(t.Context(), long(1)); err != nil {
			t.Fatal(err)
		}
		for i := range 600 {
			if err := n.Delete(t.Context(), long(i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(30 * time.Second)
		for i := range 600 {
			if _, err := r.Head(t.Context(), long(i)); !errors.Is(err, stream.ErrNotFound) {
				t.Fatalf("stream %d: %v", i, err)
			}
		}
	})
}

// TestAForkOutlivesItsSource deletes the source, then the fork, and makes the source's name again.
func TestAForkOutlivesItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, 2*time.Minute)
		defer stop(t, n)
		source := create(t, n, &stream.Command{Name: "v1/source", Data: []byte("old text")})
		create(t, n, &stream.Command{
			Name: "v1/fork", Fork: &stream.Fork{Source: "v1/source", Requested: source.At(4)}, Data: []byte("forked"),
		})
		time.Sleep(3 * time.Minute)
		r := read(t, b, archive.Refuse)
		remove := func(name stream.Name) {
			t.Helper()
			if err := n.Delete(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		expect := func(name stream.Name, want error) {
			t.Helper()
			if _, err := r.Head(t.Context(), name); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", name, err, want)
			}
		}
		remove("v1/source")
		time.Sleep(13 * time.Second)
		expect("v1/source", stream.ErrGone)
		if got := string(content(t, r, "v1/fork", store.ReadRequest{Max: 100})); got != "old forked" {
			t.Errorf("the fork has %q", got)
		}
		remove("v1/fork")
		time.Sleep(time.Second) // the fork's group tells the source's
		create(t, n, &stream.Command{Name: "v1/source", Data: []byte("new text")})
		time.Sleep(13 * time.Second)
		expect("v1/fork", stream.ErrNotFound)
		expect("v1/source", store.ErrUnavailable)
		time.Sleep(3 * time.Minute)
		expect("v1/fork", stream.ErrNotFound)
		if got := string(content(t, r, "v1/source", store.ReadRequest{Max: 100})); got != "new text" {
			t.Errorf("the new stream has %q", got)
		}
	})
}

// TestABucketDoesNotKnowWhatAClientHasCut until the next checkpoint. A node does.
func TestABucketDoesNotKnowWhatAClientHasCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, 5*time.Minute)
		defer stop(t, n)
		info := create(t, n, &stream.Command{Name: "v1/a", Data: []byte("secret"), Close: true})
		time.Sleep(6 * time.Minute)
		r := read(t, b, archive.Refuse)
		expect := func(headed, read error) {
			t.Helper()
			if _, err := r.Head(t.Context(), "v1/a"); !errors.Is(err, headed) {
				t.Errorf("HEAD: %v, want %v", err, headed)
			}
			if _, err := r.Read(t.Context(), "v1/a", store.ReadRequest{From: info.At(0), Max: 9}); !errors.Is(err, read) {
				t.Errorf("read: %v, want %v", err, read)
			}
		}
		expect(nil, nil)
		for _, c := range []*stream.Command{
			{Op: stream.OpPublish, Data: []byte("state"), Snapshot: &stream.Published{At: info.Tail, ContentType: "text/plain", Size: 5}},
			{Op: stream.OpTrim, Position: info.Tail},
		} {
			c.Name, c.ID = "v1/a", info.ID
			if _, err := n.Change(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			time.Sleep(13 * time.Second)
			expect(store.ErrUnavailable, store.ErrUnavailable)
		}
		time.Sleep(5 * time.Minute)
		expect(nil, stream.ErrTrimmed)
	})
}

func TestAnIdleNodeWritesHeartbeatsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Minute)
		defer stop(t, n)
		create(t, n, &stream.Command{Name: "v1/a", Data: []byte("text")})
		time.Sleep(5*time.Minute + 5*time.Second) // between two heartbeats
		before := b.Stats()
		time.Sleep(10 * time.Minute)
		after := b.Stats()
		if puts := after[observed.Put].Count - before[observed.Put].Count; puts != 60 {
			t.Errorf("%d PUTs in ten minutes", puts)
		}
		// The node reads identity.json every 10 s, and checks the heartbeat and one root every
		// minute.
		for op, want := range map[observed.Operation]int64{observed.Get: 60 + 20, observed.Stat: 0, observed.List: 0} {
			if asked := after[op].Count - before[op].Count; int64(asked) != want {
				t.Errorf("%d times %v in ten minutes", asked, op)
			}
		}
	})
}

// TestARestoredStore has another cluster take over the bucket. Its heartbeat and its roots come one
// after the other.
func TestARestoredStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Minute)
		create(t, n, &stream.Command{Name: "v1/a", Data: []byte("text")})
		time.Sleep(90 * time.Second) // between two checkpoints
		if err := n.Delete(t.Context(), "v1/a"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second)
		stop(t, n)
		r := read(t, b, archive.Refuse)
		expect := func(when string, r *archive.Reader, want error) {
			t.Helper()
			time.Sleep(12 * time.Second)
			if _, err := r.Head(t.Context(), "v1/a"); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", when, err, want)
			}
		}
		expect("before", r, stream.ErrNotFound)
		old := manifest.NewHeartbeatWriter(b, identity(t, b))
		id, err := manifesttest.TakeOver(t.Context(), b)
		if err != nil {
			t.Fatal(err)
		}
		unknown, status := make([]manifest.GroupStatus, id.Groups), make([]manifest.GroupStatus, id.Groups)
		for group := range uint32(id.Groups) {
			if _, err := manifest.NewWriter(b, id, group).Claim(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			status[group].Term = 1
		}
		if err := old.Write(t.Context(), 9, unknown, time.Now()); err != nil {
			t.Fatal(err)
		}
		expect("with root and heartbeat of the earlier cluster", r, stream.ErrNotFound)
		expect("with its heartbeat only", read(t, b, archive.Refuse), store.ErrUnavailable)
		if err := manifest.NewHeartbeatWriter(b, id).Write(t.Context(), 1, status, time.Now()); err != nil {
			t.Fatal(err)
		}
		expect("with both of the new one", r, nil) // a restore brings back what the checkpoint has
		if err := old.Write(t.Context(), 9, unknown, time.Now()); !errors.Is(err, manifest.ErrFenced) {
			t.Errorf("the earlier cluster writes on: %v", err)
		}
	})
}

func identity(t *testing.T, b objstore.Conditional) manifest.StoreIdentity {
	t.Helper()
	id, err := manifest.ReadIdentity(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	return id
}
