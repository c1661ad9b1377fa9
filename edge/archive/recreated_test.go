package archive_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// The first offset of a stream that was created after the last heartbeat does not get its
// predecessor's bytes.
func TestTheStartOfALaterStreamNeedsANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Second)
		defer stop(t, n)
		create(t, n, &stream.Command{Name: "v1/a", Data: []byte("old")})
		create(t, n, &stream.Command{Name: "v1/legacy", Data: []byte("old"), History: stream.LegacyHistory(), Close: true})
		time.Sleep(30 * time.Second)
		r := read(t, b, archive.Refuse)
		info, err := r.Head(t.Context(), "v1/a")
		if err != nil {
			t.Fatal(err)
		}
		start := func(incarnation uint64, lastDigit string) store.ReadRequest {
			token := stream.Offset{Incarnation: incarnation}.String()
			from, err := stream.ParseOffset(token[:len(token)-1] + lastDigit)
			if err != nil {
				t.Fatal(err)
			}
			return store.ReadRequest{From: from, Max: 99}
		}
		for _, digit := range []string{"0", "1"} {
			for _, incarnation := range []uint64{0, info.ID - 1, info.ID} {
				if got := content(t, r, "v1/a", start(incarnation, digit)); string(got) != "old" {
					t.Errorf("incarnation %d of %d: %q", incarnation, info.ID, got)
				}
			}
			for name, later := range map[stream.Name]uint64{"v1/a": info.ID + stream.MaxGroups, "v1/legacy": stream.MaxIncarnation} {
				page, err := r.Read(t.Context(), name, start(later, digit))
				if page.Release(); !errors.Is(err, store.ErrUnavailable) {
					t.Errorf("the successor of %s: %v", name, err)
				}
			}
		}
	})
}
