package restore_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

func TestIdentitiesSurviveRestores(t *testing.T) {
	testtier.Large(t)
	for _, kind := range []string{"checkpoint", "backup", "another store", "recovery"} {
		synctest.Test(t, func(t *testing.T) {
			s, disk := newShared(t), faultfs.New()
			n := open(t, s.options(t, disk))
			var before []*stream.Info
			for i, c := range []stream.Command{
				{}, {Identity: "given"},
				{Fork: &stream.Fork{Source: name(1), Requested: stream.Offset{Position: stream.CurrentTail}}},
			} {
				c.Name, c.Data, c.Expiry = name(i), []byte("data"), stream.Forever()
				r, err := n.Create(t.Context(), &c)
				if err != nil {
					t.Fatal(err)
				}
				before = append(before, r.Info)
			}
			for group := range uint32(3) {
				split(t, n, group, true)
			}
			backUp(t, n, "b")
			time.Sleep(time.Minute)
			left := crash(t, n, disk)

			var o restore.Options
			switch kind {
			case "backup":
				o.Backup = "b"
			case "another store":
				o.To = newShared(t)
			case "recovery":
				o.Survivors = []restore.Survivor{survivor(t, left)}
			}
			n = restored(t, s, o)
			defer closeNode(t, n)
			for _, want := range before {
				if _, got := content(t, n, want.Name); got.Identity() != want.Identity() || got.Created != want.Created {
					t.Errorf("%s: %+v, want the identity and the creation time of %+v", kind, got, want)
				}
			}
		})
	}
}
