package server

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/core/base/quantity"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/quotafs"
)

// cachelessMemory is the memory that an edge's process gets before its cache file gets any. Less
// would lower the body limit.
const cachelessMemory = 512 << 20

// shares divide a server's memory between its process and the files that it writes to a tmpfs. The
// kernel charges those to the same limit, and cannot evict them.
type shares struct {
	limit   int64 // the system's; 0: not known
	process int64 // memory from which the budgets are derived; 0: not known

	data, store int64 // the quotas of --data and of a directory in --cold; 0: none is needed
	cache       int64 // override for --cold-cache

	crowded bool // the directories hold so much that they get more than their usual shares
}

// memoryDir describes a directory in a tmpfs, in bytes. It is zero for any other directory.
type memoryDir struct{ volume, held int64 }

// SystemMemory returns the amount of memory at which the process is killed, or the largest number
// if that is not known.
func SystemMemory() int64 { return cmp.Or(memoryLimit(os.DirFS("/")), math.MaxInt64) }

// ProcessMemory returns how many bytes of memory the process of a server may use, or 0 if that is
// not known.
func ProcessMemory(c config.Config) int64 { return systemShares(&c).process }

func systemShares(c *config.Config) shares {
	var heap int64
	// "off" is the largest number.
	if limit := debug.SetMemoryLimit(-1); os.Getenv("GOMEMLIMIT") != "" && limit < 1<<60 {
		heap = max(limit, 1)
	}
	return shareMemory(c, memoryLimit(os.DirFS("/")), heap, vfs.OS{}.MemoryVolume, func(dir string) int64 { return quotafs.Size(vfs.OS{}, dir) })
}

// shareMemory divides a limit. heap is GOMEMLIMIT, or 0. For volume, see vfs.OS.MemoryVolume. held
// returns the size of a directory's files.
func shareMemory(c *config.Config, limit, heap int64, volume, held func(dir string) int64) shares {
	inspect := func(dir string) memoryDir {
		if size := volume(dir); size != 0 {
			return memoryDir{volume: size, held: held(dir)}
		}
		return memoryDir{}
	}
	s := shares{limit: limit, process: limit, cache: c.Cold.CacheBytes}
	if c.Edge() {
		s.shareWithCache(c, heap, volume(os.TempDir()))
	} else if bucket, dir, _ := c.Cold.Store.Parse(); bucket == "" && dir != "" {
		// Validate reports the error.
		data, store := inspect(c.Data), inspect(dir)
		if data.volume != 0 && isBelow(dir, c.Data) {
			// The quota of the data directory counts the store's files.
			store = memoryDir{}
		}
		s.shareWithDirectories(data, store)
	} else {
		s.shareWithDirectories(inspect(c.Data), memoryDir{})
	}
	if heap != 0 {
		// The heap limit is only a goal for the collector, so it is no reason for budgets too small
		// to work with.
		s.process = min(cmp.Or(s.process, math.MaxInt64), max(config.MemoryWithHeap(heap), config.MinMemory))
	}
	return s
}

// shareWithCache gives an edge's cache half of the memory that is to spare. With GOMEMLIMIT none is
// known to be: the heap may grow to it, and the real limit may be hidden.
func (s *shares) shareWithCache(c *config.Config, heap, volume int64) {
	if volume == 0 || !c.Cold.Store.Shared() {
		return
	}
	s.cache = min(s.cache, volume, max(s.limit-cachelessMemory, 0)/2)
	if heap != 0 {
		s.cache = 0
	}
	s.process -= s.cache
}

func isBelow(dir, parent string) bool {
	path, err := filepath.Rel(parent, dir)
	return err == nil && filepath.IsLocal(path)
}

const (
	// minProcessMemory is the memory that growing directories leave to the process on the smallest
	// machine.
	minProcessMemory = 96 << 20
	// minFreeToOpen is the free space with which a node starts, and serves reads and deletions.
	minFreeToOpen = 8 << 20
)

// shareWithDirectories gives a node's directories half of the memory. A directory that has nearly
// filled its share gets room beyond its files instead, as far as the process can spare it.
func (s *shares) shareWithDirectories(data, store memoryDir) {
	usual := s.limit / 2
	if data.volume != 0 && store.volume != 0 {
		usual /= 2
	}
	room := func(d memoryDir) int64 { return max(min(d.volume-d.held, max(usual-d.held, usual/4)), 0) }
	least := min(max(s.limit/4, minProcessMemory), config.MinMemory, s.limit/2)
	wanted, spare := room(data)+room(store), max(s.limit-least-data.held-store.held, 0)
	take := func(d memoryDir, leastFree int64) (quota int64) {
		free := room(d)
		if wanted > spare {
			free = max(int64(float64(free)/float64(wanted)*float64(spare)), min(free, leastFree))
		}
		share := d.held + free
		// Another cgroup may be charged for files that exceed the limit.
		s.process = max(s.process-share, least/2)
		s.crowded = s.crowded || share > usual
		if share >= d.volume {
			return 0
		}
		return max(share, 1)
	}
	if data.volume > usual {
		s.cache = min(s.cache, usual/4) // the cache gives no space back
	}
	if s.limit != 0 {
		// A store gets no minimum of free space, because it would fill that after each start.
		s.data, s.store = take(data, minFreeToOpen), take(store, 0)
	}
}

// apply enforces the shares through the environment and the configuration.
func (s shares) apply(env *Environment, c *config.Config, log *slog.Logger) {
	env.Memory, env.MemoryLimit = cmp.Or(c.Memory, s.process), cmp.Or(s.limit, math.MaxInt64)
	if c.Memory == 0 {
		c.SystemMemory = env.MemoryLimit
	}
	if s.crowded {
		log.Warn("files in a tmpfs exceed their budget, which leaves less memory for the process: delete streams, or add memory",
			"memory", quantity.FormatSize(s.process>>20<<20))
	}
	report := func(what string, bytes int64) {
		log.Warn("files in a tmpfs count as memory, so their space is limited", "of", what, "size", quantity.FormatSize(bytes>>20<<20))
	}
	if s.cache < c.Cold.CacheBytes && c.Cold.Store.Shared() {
		c.Cold.CacheBytes = s.cache
		report("cold-cache", s.cache)
	}
	files, present := env.FS, c.Cold.Store.URL
	if s.data != 0 {
		env.FS = quotafs.New(files, c.Data, s.data)
		report("data", s.data)
	}
	if s.store != 0 {
		env.OpenStore = func(ctx context.Context, d coldstore.Description) (coldstore.Store, error) {
			if _, dir, err := d.Parse(); err == nil && d.URL == present {
				return coldstore.OpenDirectory(quotafs.New(files, dir, s.store), dir)
			}
			return coldstore.Open(ctx, d)
		}
		report("cold", s.store)
	}
}
