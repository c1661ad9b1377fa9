package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs/faultfs"
)

func TestARunningNodeReportsWhatWouldStopItsStart(t *testing.T) {
	const root = "g00001/root.json"
	type change struct{ key, content string }
	for name, c := range map[string]change{
		"no identity":      {manifest.IdentityKey, ""},
		"damaged identity": {manifest.IdentityKey, "{"},
		"newer identity":   {manifest.IdentityKey, `{"version":99}`},
		"newer root":       {root, `{"version":99}`},
		"foreign root":     {root, "foreign"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := &storeLink{shared: newShared(t, faultfs.New())}
				n := link.start(t, faultfs.New())
				defer closeNode(t, n.Node)
				want := func(keys ...string) {
					t.Helper()
					time.Sleep(time.Duration(n.Groups()+2) * time.Minute)
					if got := n.Cold().Obstacles(); !slices.Equal(got, keys) || n.fatal.Load() != nil {
						t.Fatalf("obstacles %v, want %v; fatal error %v", got, keys, n.fatal.Load())
					}
				}
				want()
				good := link.contents(t)[c.key]
				if c.content == "foreign" {
					other := &storeLink{shared: newShared(t, faultfs.New())}
					stranger := other.start(t, faultfs.New())
					time.Sleep(time.Minute)
					c.content = other.contents(t)[c.key]
					closeNode(t, stranger.Node)
				}
				err := link.Delete(t.Context(), c.key)
				if err == nil && c.content != "" {
					err = link.Put(t.Context(), c.key, []byte(c.content))
				}
				if err != nil {
					t.Fatal(err)
				}
				want(c.key)
				if err := link.Put(t.Context(), c.key, []byte(good)); err != nil {
					t.Fatal(err)
				}
				want()
				link.down.Store(true)
				want()
				link.down.Store(false)
			})
		})
	}
}
