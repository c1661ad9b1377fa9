package archive_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

func TestLegacyOffsetsAreReadFromTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Hour)
		defer stop(t, n)
		create(t, n, &stream.Command{Name: "v1/a", Data: []byte("migrated text"), History: stream.LegacyHistory()})
		// A backup forces a checkpoint.
		if err := n.Cold().Backups.CreateBackup(t.Context(), "b", "r"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second)
		r := read(t, b, archive.Refuse)
		from := func(position int) store.ReadRequest {
			offset, err := stream.ParseOffset(fmt.Sprintf("%016d_%016d", 0, position))
			if err != nil {
				t.Fatal(err)
			}
			return store.ReadRequest{From: offset, Max: 99}
		}
		if got := content(t, r, "v1/a", from(9)); string(got) != "text" {
			t.Errorf("from position 9: %q", got)
		}
		if _, err := r.Read(t.Context(), "v1/a", from(13)); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("at the tail, beyond which a node may have more: %v", err)
		}
	})
}
