package blockcache_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

func TestTheContentsOutliveTheObjectAndTheirReads(t *testing.T) {
	const chunk = 4 * 65_544
	data := bytes.Repeat([]byte("0123456789"), 300_000)
	for name, o := range map[string]blockcache.Options{"memory": {}, "disk": {Memory: 1 << 20, FS: faultfs.New(), Dir: "cache", Disk: 16 << 20}} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
			if err == nil {
				err = errors.Join(dir.Put(ctx, "part.x", data), dir.Put(ctx, "whole.x", data))
			}
			if err != nil {
				t.Fatal(err)
			}
			c := open(t, dir, o)
			_, err = c.Get(ctx, "part.x", make([]byte, 10), 2*chunk)
			for at := 0; at < len(data) && err == nil; at += 100_000 {
				synctest.Wait()
				_, err = c.Get(ctx, "whole.x", make([]byte, 100_000), int64(at))
			}
			synctest.Wait()
			if err := errors.Join(err, dir.Delete(ctx, "part.x"), dir.Delete(ctx, "whole.x")); err != nil {
				t.Fatal(err)
			}
			want := map[string][]byte{"whole.x": data, "part.x": make([]byte, 3*chunk+1)}
			copy(want["part.x"][2*chunk:3*chunk], data[2*chunk:])
			before, listed := c.Stats(), 0
			for object, err := range c.Contents().List(ctx, "") {
				got := bytes.Repeat([]byte("?"), int(object.Size)+1)
				n, end := c.Contents().Get(objstore.Reread(ctx), object.Key, got, 0)
				if listed++; err != nil || end != io.EOF || !bytes.Equal(got[:n], want[object.Key]) {
					t.Errorf("%s: %d wrong bytes of %s: %v, %v", name, n, object.Key, err, end)
				}
			}
			if _, err := c.Contents().Stat(ctx, "other.x"); listed != 2 || !errors.Is(err, objstore.ErrNotFound) || c.Stats() != before {
				t.Errorf("%s: %d objects, %v; %+v became %+v", name, listed, err, before, c.Stats())
			}
		})
	}
}
