package archive_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// TestAForkIsInTheBucketBeforeItsSource because the checkpoint of the source's group comes later.
// Until then a node has to answer.
func TestAForkIsInTheBucketBeforeItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, 2*time.Minute)
		defer stop(t, n)
		time.Sleep(time.Minute)
		// The new group's checkpoints are a minute after those of the others.
		if _, err := n.Splitter().Split(t.Context(), 0, true); err != nil {
			t.Fatal(err)
		}
		number := 0
		in := func(group uint64, c stream.Command) *stream.Info {
			for {
				number++
				one := c
				one.Name = stream.Name(fmt.Sprintf("v1/%d", number))
				if info := create(t, n, &one); info.ID%stream.MaxGroups == group {
					return info
				}
			}
		}
		time.Sleep(time.Minute + 30*time.Second)
		known := in(3, stream.Command{Data: []byte("old ")})
		time.Sleep(time.Minute)
		grown := stream.Command{Name: known.Name, ContentType: stream.DefaultContentType, Data: []byte("more ")}
		if _, err := n.Append(t.Context(), &grown); err != nil {
			t.Fatal(err)
		}
		unknown := in(3, stream.Command{Data: []byte("all new ")})
		forks := map[stream.Name]string{}
		for source, inherited := range map[*stream.Info]string{known: "old more ", unknown: "all new "} {
			fork := in(1, stream.Command{Data: []byte("forked"), Close: true, Fork: &stream.Fork{Source: source.Name, Requested: source.At(uint64(len(inherited)))}})
			forks[fork.Name] = inherited + "forked"
		}
		r := read(t, b, archive.Refuse)
		time.Sleep(time.Minute)
		for name := range forks {
			if info, err := r.Head(t.Context(), name); err != nil || !info.Closed {
				t.Fatalf("%s: %v", name, err)
			}
			page, err := r.Read(t.Context(), name, store.ReadRequest{Max: 100})
			if page.Release(); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("%s: %v", name, err)
			}
		}
		time.Sleep(time.Minute)
		for name, want := range forks {
			if got := string(content(t, r, name, store.ReadRequest{Max: 100})); got != want {
				t.Errorf("%s has %q, want %q", name, got, want)
			}
		}
	})
}
