package restore_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

func TestAJSONStreamCanBeReadFromTheListedOffset(t *testing.T) {
	for _, missing := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w, disk := new(wreck), faultfs.New()
			o, _ := w.options(t, disk)
			n, random := open(t, o), rand.New(rand.NewPCG(1, 2))
			var data []byte
			for len(data) < 3*coldobject.BlockSize {
				data = fmt.Appendf(data, "{\"t\":\"%x%x\"},\n", random.Uint64(), random.Uint64())
			}
			r, err := n.Create(t.Context(), &stream.Command{Name: name(0), ContentType: "application/json", Data: data, Expiry: stream.Forever()})
			time.Sleep(time.Minute)
			err = errors.Join(err, node.NewScrubber(n).Journal(t.Context()))
			last := []byte("{\"last\":1},\n")
			_, failed := n.Append(t.Context(), &stream.Command{Name: name(0), ContentType: "application/json", Data: last})
			if err = errors.Join(err, failed); err != nil {
				t.Fatal(err)
			}
			w.disk = disk
			objects := w.files("cold")
			var victims []string
			for object := range objects {
				if strings.HasSuffix(object, ".cold") {
					victims = append(victims, object)
				}
			}
			closeNode(t, n)
			want := len(data) // a gap that ends with a message takes no other along
			for _, object := range victims {
				if missing {
					_ = disk.Remove(object)
				} else {
					_, _ = disk.FlipBit(object, 40_000, 0), disk.FlipBit(object, 40_000, 1)
					want = 2*coldobject.BlockSize + bytes.IndexByte(data[2*coldobject.BlockSize:], '\n') + 1
				}
			}
			_, recovery := w.prepare(t, disk)
			report, err := restore.Restore(t.Context(), nil, recovery)
			if err != nil || len(report.Losses) != 1 {
				t.Fatalf("%+v, %v", report, err)
			}
			listed := regexp.MustCompile(` to (\d+)_`).FindStringSubmatch(report.Losses[0].Error())
			if at, _ := strconv.Atoi(listed[1]); at != want {
				t.Fatalf("%v; want the position %d", report.Losses[0], want)
			}
			n = open(t, recovery.Node)
			defer closeNode(t, n)
			page, err := n.Read(t.Context(), name(0), store.ReadRequest{From: r.Info.At(uint64(want)), Max: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, append(data[want:], last...)) {
				t.Errorf("%d bytes after the gap: %v", len(got), err)
			}
		})
	}
}
