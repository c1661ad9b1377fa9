package blockcache_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

const (
	block = 65_544    // block size of a cold object
	piece = 2 * block // bytes that a page reads at once
)

// readAll reads an object in pieces, from an offset to its end, and compares.
func readAll(t *testing.T, c *blockcache.Cache, key string, data []byte) {
	t.Helper()
	dst := make([]byte, piece)
	for at := 0; at < len(data); at += piece {
		want := data[at:min(at+piece, len(data))]
		if n, err := c.Get(t.Context(), key, dst[:len(want)], int64(at)); err != nil || !bytes.Equal(dst[:n], want) {
			t.Fatalf("Get(%s, %d) = %d, %v, or other bytes", key, at, n, err)
		}
		synctest.Wait() // for what was read ahead
	}
}

// announce tells the cache that a page has the first bytes of an object.
func announce(t *testing.T, c *blockcache.Cache, key string, length int64) {
	r := c.ReadAhead(true)
	t.Cleanup(r.Close)
	r.Want(t.Context(), []objstore.Part{{Key: key, Length: length}})
}

// TestSequentialReadsTakeLargeRequests reads 64 MiB, as catch-up does: from one object, and
// from those of eight flushes, which have an index behind their data.
func TestSequentialReadsTakeLargeRequests(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	const size, index = 64 << 20, 70_000
	for name, row := range map[string]struct {
		objects, requests int
		stat              bool
	}{
		"One object":                        {1, 9, false},
		"Eight objects":                     {8, 8 + 3, false},
		"Eight objects whose size is known": {8, 8 + 3, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore()
				c := open(t, s, blockcache.Options{})
				for i := range row.objects {
					key := fmt.Sprintf("g1/%d.x", i)
					data := s.fill(key, size/row.objects+index)
					if row.stat {
						if _, err := c.Stat(t.Context(), key); err != nil {
							t.Fatal(err)
						}
					}
					readAll(t, c, key, data[:size/row.objects])
				}
				if n := len(s.sent()); n > row.requests {
					t.Errorf("%d requests for %d MiB, want %d", n, size>>20, row.requests)
				}
				if n := int64(c.Stats().LoadedBytes); n > size+int64(row.objects*index) {
					t.Errorf("%d bytes were loaded for %d", n, size)
				}
			})
		})
	}
}

// TestWhatIsToldAheadIsThere wants one request for an object, before it is read.
func TestWhatIsToldAheadIsThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		data, c := s.fill("a.x", 8<<20), open(t, s, blockcache.Options{})
		for range 2 {
			announce(t, c, "a.x", int64(len(data)))
			synctest.Wait()
			if n := len(s.sent()); n != 1 {
				t.Fatalf("%d requests", n)
			}
		}
		readAll(t, c, "a.x", data)
		if n := len(s.sent()); n != 1 {
			t.Errorf("%d requests, and all was there", n)
		}
	})
}

// TestAReaderGoesOnBehindWhatWasToldAhead reads 64 MiB of which the beginning was told.
func TestAReaderGoesOnBehindWhatWasToldAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		data, c := s.fill("a.x", 64<<20), open(t, s, blockcache.Options{})
		announce(t, c, "a.x", 16<<20)
		readAll(t, c, "a.x", data)
		if n := len(s.sent()); n > 7 {
			t.Errorf("%d requests", n)
		}
	})
}

// TestWhatIsToldAheadIsNoPace has an object told ahead, and wants a small read of another one to
// stay small.
func TestWhatIsToldAheadIsNoPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{})
		s.fill("g1/a.x", 12*block-5)
		s.fill("g1/b.x", 8<<20)
		announce(t, c, "g1/a.x", 12*block)
		synctest.Wait()
		if _, err := c.Get(t.Context(), "g1/b.x", make([]byte, 10), 0); err != nil {
			t.Fatal(err)
		}
		if last := s.sent()[1]; last.len > 4*block {
			t.Errorf("%d bytes were loaded for 10", last.len)
		}
	})
}

// TestSmallReadsTakeSmallRequests reads a block here and there.
func TestSmallReadsTakeSmallRequests(t *testing.T) {
	s := newStore()
	s.fill("a.x", 64<<20)
	c := open(t, s, blockcache.Options{})
	for i := range int64(10) {
		if _, err := c.Get(t.Context(), "a.x", make([]byte, block), i*100*block); err != nil {
			t.Fatal(err)
		}
	}
	if n := s.loaded(); n > 10*4*block {
		t.Errorf("%d KiB were loaded for 10 blocks", n>>10)
	}
}

// TestOneScanLeavesWhatOthersRead reads many times the budget once, after an object that was read
// more than once: that one costs no request afterwards.
func TestOneScanLeavesWhatOthersRead(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	for name, o := range map[string]blockcache.Options{
		"Memory": {Memory: 16 << 20},
		"Disk":   {Memory: 2 << 20, Disk: 16 << 20, Dir: "cache"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o.FS = faultfs.New()
				s := newStore()
				c, popular := open(t, s, o), s.fill("popular.x", 6<<20)
				for range 3 {
					readAll(t, c, "popular.x", popular)
				}
				for i := range 10 {
					key := fmt.Sprintf("scan/%d.x", i)
					readAll(t, c, key, s.fill(key, 8<<20))
				}
				before := len(s.sent())
				readAll(t, c, "popular.x", popular)
				if n := len(s.sent()) - before; n > 0 {
					t.Errorf("%d requests for what was there before the scan", n)
				}
			})
		})
	}
}
