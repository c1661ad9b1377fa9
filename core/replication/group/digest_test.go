package group_test

import (
	"crypto/sha256"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"weak"

	"ursula/core/base/feature"
	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// lastData is an observer that watches the stream's copy of the latest append, without keeping it
// in memory.
type lastData struct{ weak.Pointer[byte] }

func (l *lastData) Applied(events []stream.Event, _ int64) {
	for _, e := range events {
		if len(e.Data) > 0 {
			l.Pointer = weak.Make(&e.Data[0])
		}
	}
}
func (*lastData) Restored(int64) {}
func (*lastData) Led(bool)       {}

// A deferred digest does not keep its bytes beyond the next entry, even if nobody asks for its
// value.
func TestADigestReleasesItsBytesByTheNextEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stored lastData
		r, data := group.NewReplica(0, slot.All(), &stored), strings.Repeat("x", 4<<20)
		apply(t, r, stream.Command{Op: stream.OpUpgrade, FeatureVersion: feature.Newest}, creation("v1/a"), addition("v1/a", data))
		var info stream.Info
		r.View(func(m *stream.Machine) { info, _ = m.Stat("v1/a", 1) })
		apply(t, r, stream.Command{Op: stream.OpDelete, Name: "v1/a"})
		if runtime.GC(); stored.Value() != nil {
			t.Error("the bytes of a deleted stream are still in memory")
		}
		if info.Digest.Sum() != sha256.Sum256([]byte(data)) {
			t.Error("the digest differs")
		}
		runtime.KeepAlive(r)
	})
}
