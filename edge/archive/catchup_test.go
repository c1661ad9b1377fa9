package archive_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/objstoretest"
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

func TestACatchUpReadsAheadOnlyAfterItsFold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, 5*time.Second)
		defer stop(t, n)
		// A row takes at least entropy bytes in an object.
		const rows, folded, entropy = 1500, 1000, 2000
		var history []byte
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, entropy)
		for range rows {
			_, _ = random.Read(value) // never fails
			history = fmt.Appendf(history, "\"%x\"\n", value)
		}
		info := create(t, n, &stream.Command{Name: "v1/a", ContentType: "application/json", Data: history, Close: true})
		const content = "\"fold\"\n"
		fold := &stream.Fold{At: info.Tail / rows * folded, Records: folded, Size: uint64(len(content))}
		if _, err := n.Change(t.Context(), &stream.Command{Op: stream.OpFold, Name: info.Name, ID: info.ID, Fold: fold, Data: []byte(content)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * manifest.HeartbeatEvery)

		objects := &objstoretest.Distant{Conditional: b}
		cache, err := blockcache.Open(objects, blockcache.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer cache.Close()
		r, err := archive.Open(t.Context(), archive.Options{Roots: b, Objects: cache})
		if err != nil {
			t.Fatal(err)
		}
		var catchUp store.CatchUp
		defer catchUp.Close()
		page, err := catchUp.Read(t.Context(), r, info.Name, store.ReadRequest{Earliest: true, Max: store.PieceBytes, Live: true})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := storetest.ReadPage(t.Context(), page); err != nil || string(got) != content+string(history[fold.At:page.Next]) {
			t.Fatalf("got %.100q, %v", got, err)
		}
		time.Sleep(time.Second)
		const rest = (rows - folded) * entropy
		if fetched := objects.Take(nil).Bytes(); fetched < rest || fetched > 2*rest {
			t.Errorf("fetched %d bytes, of which about %d follow the fold", fetched, rest)
		}
	})
}
