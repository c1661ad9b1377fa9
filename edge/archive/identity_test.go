package archive_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/edge/archive"
)

func TestTheStoreHasIdentities(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, 10*time.Second)
		defer stop(t, n)
		created := []*stream.Info{create(t, n, &stream.Command{Name: name(0)}), create(t, n, &stream.Command{Name: name(1), Identity: "given"})}
		time.Sleep(time.Minute)
		r := read(t, b, archive.Refuse)
		for _, want := range created {
			if got, err := r.Head(t.Context(), want.Name); err != nil || got.Identity() != want.Identity() || got.Created != want.Created {
				t.Errorf("%+v, %v, want the identity and the creation time of %+v", got, err, want)
			}
		}
	})
}
