package shrinkfs_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/base/pacer/pacertest"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/storage/vfs/shrinkfs"
)

const (
	segmentBytes = 32 << 10 // gives steps of 16 KiB
	fileBytes    = 256 << 10
)

func content() []byte { return bytes.Repeat([]byte{7}, fileBytes) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// loaded runs a test under appends, with a file "a". held returns the bytes that count as free but
// are not.
func loaded(t *testing.T, test func(t *testing.T, disk *faultfs.FS, s *shrinkfs.FS, p *pacer.Pacer, held func() int64)) {
	synctest.Test(t, func(t *testing.T) {
		disk, p := faultfs.New(), pacer.New(segmentBytes)
		s := shrinkfs.New(disk, p)
		defer time.Sleep(time.Second) // for the goroutine
		defer s.FreeRemoved()
		disk.SetFree(1 << 30)
		must(t, vfs.ReplaceFile(s, "a", content()))
		pacertest.Load(t, p, 1000)
		test(t, disk, s, p, func() int64 {
			synctest.Wait()
			counted, err := s.Free(".")
			must(t, err)
			free, err := disk.Free(".")
			must(t, err)
			return counted - free
		})
	})
}

func TestAFileShrinksOnlyAfterItsRemovalIsDurable(t *testing.T) {
	loaded(t, func(t *testing.T, disk *faultfs.FS, s *shrinkfs.FS, _ *pacer.Pacer, held func() int64) {
		var seed atomic.Uint64
		disk.Observe(func(faultfs.Op, string) {
			for range 8 {
				after, err := vfs.ReadFile(disk.CrashClone(rand.New(rand.NewPCG(seed.Add(1), 0))), "a", fileBytes)
				if !errors.Is(err, fs.ErrNotExist) && !bytes.Equal(after, content()) {
					t.Errorf("a crash leaves %d bytes: %v", len(after), err)
				}
			}
		})
		must(t, s.Remove("a"))
		if _, err := s.Stat("a"); !errors.Is(err, fs.ErrNotExist) || held() < fileBytes/2 {
			t.Errorf("after the removal: %v, and %d bytes are held", err, held())
		}
		time.Sleep(time.Second)
		if n := disk.Count(faultfs.OpTruncate); n != 15 || held() != 0 {
			t.Errorf("%d truncations, and %d bytes are held", n, held())
		}
	})
}

func TestAFailedSyncOfTheDirectoryShrinksNothing(t *testing.T) {
	loaded(t, func(t *testing.T, disk *faultfs.FS, s *shrinkfs.FS, _ *pacer.Pacer, held func() int64) {
		disk.Inject(faultfs.Rule{Op: faultfs.OpSyncDir, Err: syscall.EIO})
		must(t, s.Remove("a"))
		if bytes := held(); bytes != 0 || disk.Count(faultfs.OpTruncate) != 0 {
			t.Errorf("%d truncations, and %d bytes are held", disk.Count(faultfs.OpTruncate), bytes)
		}
	})
}

func TestReadersFinish(t *testing.T) {
	for _, name := range []string{"a", "renamed"} {
		loaded(t, func(t *testing.T, disk *faultfs.FS, s *shrinkfs.FS, _ *pacer.Pacer, held func() int64) {
			reader, err := s.Open("./a")
			must(t, err)
			if name != "a" {
				must(t, s.Rename("a", name))
			}
			must(t, s.Remove(name))
			time.Sleep(time.Minute)
			read := make([]byte, fileBytes)
			if _, err := reader.ReadAt(read, 0); err != nil || !bytes.Equal(read, content()) || held() != 0 {
				t.Errorf("reading %s after its removal: %v, and %d bytes count as free", name, err, held())
			}
			must(t, reader.Close())
			time.Sleep(time.Second)
			if disk.Count(faultfs.OpTruncate) == 0 {
				t.Error("the file does not shrink after its last reader")
			}
		})
	}
}

func TestFilesAreFreedAtOnce(t *testing.T) {
	for name, cause := range map[string]func(*faultfs.FS, *shrinkfs.FS, *pacer.Pacer){
		"on request":       func(_ *faultfs.FS, s *shrinkfs.FS, _ *pacer.Pacer) { s.FreeRemoved() },
		"on a full disk":   func(disk *faultfs.FS, _ *shrinkfs.FS, _ *pacer.Pacer) { disk.SetFree(1 << 20) },
		"during the hurry": func(_ *faultfs.FS, _ *shrinkfs.FS, p *pacer.Pacer) { p.Hurry(); time.Sleep(time.Millisecond) },
	} {
		loaded(t, func(t *testing.T, disk *faultfs.FS, s *shrinkfs.FS, p *pacer.Pacer, held func() int64) {
			must(t, s.Remove("a"))
			before := held()
			cause(disk, s, p)
			if before == 0 || held() != 0 {
				t.Errorf("%s: %d bytes were held, and then %d", name, before, held())
			}
		})
	}
}

func TestHeldFilesAreBounded(t *testing.T) {
	loaded(t, func(t *testing.T, _ *faultfs.FS, s *shrinkfs.FS, _ *pacer.Pacer, held func() int64) {
		for i := range 100 {
			must(t, vfs.ReplaceFile(s, fmt.Sprint(i), content()))
			must(t, s.Remove(fmt.Sprint(i)))
		}
		if bytes := held(); bytes == 0 || bytes > 32*fileBytes {
			t.Errorf("%d bytes are held", bytes)
		}
	})
}

// An operator may have copied the data directory with "cp -al".
func TestAnotherHardLinkKeepsItsContent(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p := pacer.New(segmentBytes)
		s, linked, single := shrinkfs.New(vfs.OS{}, p), filepath.Join(dir, "linked"), filepath.Join(dir, "single")
		must(t, errors.Join(vfs.ReplaceFile(s, linked, content()), vfs.ReplaceFile(s, single, content()), os.Link(linked, linked+".copy")))
		pacertest.Load(t, p, 1000)
		must(t, errors.Join(s.Remove(linked), s.Remove(single)))
		time.Sleep(time.Second)
		if copied, err := os.ReadFile(linked + ".copy"); err != nil || !bytes.Equal(copied, content()) {
			t.Errorf("the copy has %d bytes: %v", len(copied), err)
		}
		// Only Linux reports who has a file open.
		if p.Usage()[pacer.Deletion].Busy == 0 && runtime.GOOS == "linux" {
			t.Error("the file without another link was freed at once")
		}
	})
}

// A restore or a backup program reads a "dir:" store while its node deletes objects.
func TestAReaderOfAnotherProcessFinishes(t *testing.T) {
	name := filepath.Join(t.TempDir(), "a")
	synctest.Test(t, func(t *testing.T) {
		p := pacer.New(segmentBytes)
		s := shrinkfs.New(vfs.OS{}, p)
		must(t, vfs.ReplaceFile(s, name, content()))
		reader, err := os.Open(name) // unknown to s
		must(t, err)
		defer reader.Close()
		pacertest.Load(t, p, 1000)
		must(t, s.Remove(name))
		time.Sleep(time.Second)
		if read, err := io.ReadAll(reader); err != nil || !bytes.Equal(read, content()) {
			t.Errorf("read %d bytes: %v", len(read), err)
		}
	})
}
