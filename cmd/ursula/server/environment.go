package server

import (
	"context"
	"math"
	"net"
	"syscall"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/base/buggify"
	"ursula/core/node"
	"ursula/core/storage/vfs"
	"ursula/infra/natsd"
)

// Environment is what a server uses outside its own memory. System returns the real one;
// tests replace some fields, and the simulation replaces all of them.
type Environment struct {
	// FS holds the data directory and the cache of an edge.
	FS Disk
	// Listen opens a listener at one of the configured addresses.
	Listen func(address string) (net.Listener, error)
	// Dial connects to another node or to a webhook endpoint. If it is nil, each of the two
	// uses TCP with its own socket options.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Relay replaces the routes between NATS servers, which need real sockets. It may be nil.
	Relay natsd.StartRelay
	// OpenStore opens an object store outside the data directory, and OpenStoreForReading
	// one that the server will not write to.
	OpenStore, OpenStoreForReading func(context.Context, coldstore.Description) (coldstore.Store, error)
	// Now is the wall clock. Timeouts do not depend on it.
	Now func() time.Time
	// SleepUntil is more precise than Go's timers, for one goroutine at a time. It may be nil.
	SleepUntil func(time.Time)
	// OpenFiles is the limit on file descriptors.
	OpenFiles int
	// Shards is the highest number of shards of a new journal, unless the settings have one.
	Shards int
	// BatchBytes is node.Options.BatchBytes.
	BatchBytes int
	// FlushRanges is node.Options.FlushRanges.
	FlushRanges int
	// GroupsPerNode returns how many groups a growing cluster splits into, for each node. 0 is the
	// default. It is called before each decision to split, and may be nil.
	GroupsPerNode func() int
	// FeatureVersion is the highest that a member of a cluster says it supports. 0 is that of this
	// build.
	FeatureVersion uint64
	// Memory is how many bytes the server may use, from which it derives its budgets. With 0 it
	// takes the largest. System leaves it so, because several servers may share the process.
	Memory int64
	// MemoryLimit is the amount at which the process is killed. A node opens a directory that fits
	// into it. 0: Memory.
	MemoryLimit int64
	// ShortOfMemory reports whether the process is about to run out of memory. It must not block,
	// and may be nil.
	ShortOfMemory func() bool
	// ShortOfCPU reports whether work waits for a processor. It must not block, and may be nil.
	ShortOfCPU func() bool
	// OutOfMemory is signaled when refusing requests does not help, so that connections must be
	// closed. It may be nil.
	OutOfMemory <-chan struct{}
	// FreeMemory returns unused memory to the system. It may be nil.
	FreeMemory func()
	// Opened is given a node once it is open, so that the simulation can look inside. It may be
	// nil.
	Opened func(*node.Node)
	// LogDropped returns how many lines of the log were lost. It may be nil.
	LogDropped func() int64
	// Wanted returns the nodes that an agent wants in the cluster. It must not block, and may be
	// nil.
	Wanted func() []string
	// UnusableOriginals names the remote files that are invalid or unreadable. It must not block,
	// and may be nil.
	UnusableOriginals func() []string
	// Seam delays and fails the calls of the Raft groups, in builds with the tag "invariants". It
	// may be nil.
	Seam buggify.Seam
}

// Disk is a file system of a known size.
type Disk interface {
	vfs.FS
	// Volume returns the size of the file system that holds dir.
	Volume(dir string) (bytes int64, err error)
}

// System returns the environment of this process.
func System() Environment {
	return Environment{
		FS:                  vfs.OS{RetryTimeout: time.Minute},
		Listen:              func(address string) (net.Listener, error) { return net.Listen("tcp", address) },
		OpenStore:           coldstore.Open,
		OpenStoreForReading: coldstore.OpenForReading,
		Now:                 time.Now,
		OpenFiles:           openFilesLimit(),
		Shards:              node.DefaultShards(),
	}
}

// openFilesLimit returns the soft limit, which Go has raised to the hard one.
func openFilesLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 1024
	}
	return int(min(uint64(limit.Cur), math.MaxInt32))
}
