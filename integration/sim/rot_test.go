package sim

import (
	"maps"
	"path"
	"slices"
	"sync"
	"time"
)

// outliveRot flips bits in the files of one node, restarts it, and later replaces its disk. The
// node may exit or refuse to start, but no client and no other replica may get a wrong byte from
// it.
func (o *operator) outliveRot() error {
	s, err := o.victim()
	if err != nil {
		return err
	}
	release := sync.OnceFunc(s.Reserve())
	defer release()
	s.corrupted.Store(true)
	defer s.corrupted.Store(false)
	for range 2 {
		o.flipBits(s, pick(o.random, 1, 3))
		for range 3 {
			o.load.burst()
			time.Sleep(between(o.random, 300*time.Millisecond, 4*time.Second))
		}
		pick(o.random, s.Stop, s.Kill)()
		o.flipBits(s, pick(o.random, 0, 1))
		s.Start()
	}
	o.load.burst()
	time.Sleep(between(o.random, time.Second, 10*time.Second))
	return o.ReplaceDisk(s, release)
}

// flipBits flips n bits in bytes that are not zero, as most of a journal segment is. It spares the
// journal of a running node: hashicorp/raft stops the process with a panic if it cannot read a
// committed entry, which would end the simulation.
func (o *operator) flipBits(s *Server, n int) {
	disk := s.FS()
	files := Files(disk, s.Config.Data)
	delete(files, path.Join(s.Config.Data, "admin-secret")) // the operator reads it
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return s.Running() && path.Ext(name) == ".seg" })
	names := slices.Sorted(maps.Keys(files))
	for tries := 0; n > 0 && tries < 1000 && len(names) > 0; tries++ {
		name := pick(o.random, names...)
		if len(files[name]) == 0 {
			continue
		}
		if at := o.random.IntN(len(files[name])); files[name][at] != 0 && disk.FlipBit(name, int64(at), o.random.UintN(8)) == nil {
			o.Logf("%s has a flipped bit at byte %d of %s", s, at, name)
			n--
		}
	}
}
