package stores

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// A store that is forgotten because it is empty must stay so: nothing would purge its objects, and a return to it is refused.
func TestAForgottenDirectoryStaysEmpty(t *testing.T) {
	const key = "g00000/0000000100000001.cold"
	for url, dir := range map[string]string{"": "/data/" + localDir, "dir:/other": "/other"} {
		open := func(files vfs.FS) *dirstore.Store {
			store, err := dirstore.Open(dirstore.Options{FS: files, Dir: dir})
			if err != nil {
				t.Fatal(err)
			}
			return store
		}
		files, from := faultfs.New(), objstore.Location{URL: url}
		former := open(files)
		history, err := OpenHistory(files, "/data/"+HistoryFile)
		if err != nil {
			t.Fatal(err)
		}
		m := &Manager{History: history}
		m.options = Options{FS: files, Data: "/data"}
		if err := errors.Join(
			files.MkdirAll("/data"), history.Use(from, time.Now()),
			former.Put(t.Context(), key, []byte("garbage")), former.Delete(t.Context(), key),
			history.Use(objstore.Location{URL: "s3://bucket/new"}, time.Now()),
			m.retire(t.Context(), move{Store: moving.New(moving.Options{}), from: from, objects: former}),
		); err != nil || history.Knows(url) {
			t.Fatalf("%s is still known: %v", from, err)
		}
		for seed := range uint64(20) {
			if used, err := holdsData(t.Context(), open(files.CrashClone(rand.New(rand.NewPCG(seed, 0))))); used || err != nil {
				t.Fatalf("%s has objects after power loss %d (%v)", from, seed, err)
			}
		}
	}
}
