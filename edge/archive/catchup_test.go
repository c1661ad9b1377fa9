package archive_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// The source of a catch-up has an entry that is older than the page's, and names a deleted object.
func TestACatchUpFindsTheEndsOfAppendsThatHaveMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, 5*time.Second)
		defer stop(t, n)
		appended := func(name stream.Name, text string) {
			c := stream.Command{Name: name, ContentType: stream.DefaultContentType, Data: []byte(text)}
			if _, err := n.Append(t.Context(), &c); err != nil {
				t.Fatal(err)
			}
		}
		const kept = "v1/kept"
		group := create(t, n, &stream.Command{Name: kept, Data: []byte("first")}).ID % stream.MaxGroups
		erased := 0
		for create(t, n, &stream.Command{Name: name(erased)}).ID%stream.MaxGroups != group {
			erased++
		}
		time.Sleep(manifest.HeartbeatEvery)
		appended(kept, "second")
		appended(kept, "third")
		appended(name(erased), "shares their object")
		time.Sleep(3 * manifest.HeartbeatEvery)

		r, request := read(t, b, archive.Refuse), store.ReadRequest{Max: 3, Live: true}
		var catchUp store.CatchUp
		defer catchUp.Close()
		next := func(want string) {
			page, err := catchUp.Read(t.Context(), r, kept, request)
			if err == nil {
				err = page.EndBetweenAppends(t.Context(), request)
			}
			if err != nil {
				t.Fatalf("instead of %q: %v", want, err)
			}
			request.From = page.Info.At(page.Next)
			if got, err := storetest.ReadPage(t.Context(), page); err != nil || string(got) != want {
				t.Fatalf("got %q, %v, want %q", got, err, want)
			}
		}
		next("first")
		if err := n.Delete(t.Context(), name(erased)); err != nil {
			t.Fatal(err)
		}
		node.NewScrubber(n).Objects()
		time.Sleep(2 * time.Minute)
		next("second")
	})
}
