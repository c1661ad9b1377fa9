package server

import (
	"errors"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"

	"ursula/cmd/ursula/config"
)

func TestMemoryIsSharedWithFilesInATmpfs(t *testing.T) {
	const mib, gib, s3 = 1 << 20, 1 << 30, "s3://bucket/prefix"
	tmp := []string{os.TempDir()}
	for name, c := range map[string]struct {
		edge        bool
		store       string
		tmpfs       []string // tmpfs mounts of 4 GiB each
		limit, heap int64
		held        int64 // bytes in each directory
		want        shares
	}{
		"disks":                    {limit: gib, store: "dir:/cold", want: shares{process: gib, cache: gib}},
		"nothing known":            {tmpfs: []string{"/data"}, want: shares{}},
		"a node":                   {tmpfs: []string{"/data"}, limit: gib, want: shares{process: 512 * mib, data: 512 * mib, cache: 128 * mib}},
		"a volume that fits":       {tmpfs: []string{"/data"}, limit: 16 * gib, want: shares{process: 12 * gib, cache: gib}},
		"a store":                  {tmpfs: []string{"/cold"}, store: "dir:/cold", limit: gib, want: shares{process: 512 * mib, store: 512 * mib, cache: gib}},
		"a node and its store":     {tmpfs: []string{"/data", "/cold"}, store: "dir:/cold", limit: gib, want: shares{process: 512 * mib, data: 256 * mib, store: 256 * mib, cache: 64 * mib}},
		"a few files":              {tmpfs: []string{"/data"}, held: 3 * mib, limit: gib, want: shares{process: 512 * mib, data: 512 * mib, cache: 128 * mib}},
		"files beyond the share":   {tmpfs: []string{"/data"}, held: 600 * mib, limit: gib, want: shares{process: 296 * mib, data: 728 * mib, cache: 128 * mib, crowded: true}},
		"little to spare":          {tmpfs: []string{"/data"}, held: 700 * mib, limit: gib, want: shares{process: 256 * mib, data: 768 * mib, cache: 128 * mib, crowded: true}},
		"nothing to spare":         {tmpfs: []string{"/data"}, held: 800 * mib, limit: gib, want: shares{process: 216 * mib, data: 808 * mib, cache: 128 * mib, crowded: true}},
		"two full directories":     {tmpfs: []string{"/data", "/cold"}, store: "dir:/cold", held: 350 * mib, limit: gib, want: shares{process: 256 * mib, data: 384 * mib, store: 384 * mib, cache: 64 * mib, crowded: true}},
		"a store below the data":   {tmpfs: []string{"/data", "/data/c"}, store: "dir:/data/c", limit: gib, want: shares{process: 512 * mib, data: 512 * mib, cache: 128 * mib}},
		"an edge with a disk":      {edge: true, store: s3, limit: 256 * mib, want: shares{process: 256 * mib, cache: gib}},
		"an edge without a store":  {edge: true, tmpfs: tmp, limit: gib, want: shares{process: gib, cache: gib}},
		"a small edge":             {edge: true, store: s3, tmpfs: tmp, limit: 256 * mib, want: shares{process: 256 * mib}},
		"a medium edge":            {edge: true, store: s3, tmpfs: tmp, limit: gib, want: shares{process: 768 * mib, cache: 256 * mib}},
		"a large edge":             {edge: true, store: s3, tmpfs: tmp, limit: 8 * gib, want: shares{process: 7 * gib, cache: gib}},
		"an edge's hidden limit":   {edge: true, store: s3, tmpfs: tmp, limit: 8 * gib, heap: 768 * mib, want: shares{process: gib}},
		"a lower GOMEMLIMIT":       {limit: 8 * gib, heap: 384 * mib, want: shares{process: 512 * mib, cache: gib}},
		"GOMEMLIMIT of nine in 10": {limit: gib, heap: 920 * mib, want: shares{process: gib, cache: gib}},
		"a tiny GOMEMLIMIT":        {limit: gib, heap: 1, want: shares{process: config.MinMemory, cache: gib}},
		"only GOMEMLIMIT":          {heap: 768 * mib, want: shares{process: gib, cache: gib}},
	} {
		settings := config.Default()
		if settings.Data, settings.Cold.Store.URL = "/data", c.store; c.edge {
			settings.Nodes = "127.0.0.1:1"
		}
		got := shareMemory(&settings, c.limit, c.heap, func(dir string) int64 {
			if slices.Contains(c.tmpfs, dir) {
				return 4 * gib
			}
			return 0
		}, func(string) int64 { return c.held })
		if c.want.limit = c.limit; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDirectoriesKeepToTheirShares(t *testing.T) {
	const share = 64 << 10
	env, c := System(), config.Default()
	c.Data, c.Cold.Store.URL = t.TempDir(), "dir:"+t.TempDir()
	shares{data: share, store: share}.apply(&env, &c, slog.New(slog.DiscardHandler))
	if size, err := env.FS.Volume(c.Data); size != share {
		t.Errorf("the volume of the data directory has %d bytes (%v)", size, err)
	}
	put := func(key string) error {
		store, err := env.OpenStore(t.Context(), c.Cold.Store)
		if err != nil {
			return err
		}
		defer store.Close()
		return store.Put(t.Context(), key, make([]byte, 16*share))
	}
	if first, second := put("g/first.cold"), put("g/second.cold"); first != nil || !errors.Is(second, syscall.ENOSPC) {
		t.Errorf("got %v and %v, want only the second object to find the disk full", first, second)
	}
}

func TestGOMEMLIMITLowersTheBudgetsButNotWhatANodeOpens(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "64MiB")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20)) // as the runtime does at the start
	c := config.Default()
	c.Data = "/proc" // no tmpfs
	s := newServer(c, slog.New(slog.DiscardHandler))
	systemShares(&c).apply(&s.env, &c, s.log)
	s.fitMemory()
	if least := config.BudgetsFor(config.MinMemory); s.budgets != least || s.nodeBudgets().Ceiling <= least.Heap {
		t.Errorf("the budgets are %+v, and the node's %+v", s.budgets, s.nodeBudgets())
	}
}
