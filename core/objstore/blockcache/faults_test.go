package blockcache_test

import (
	"context"
	"syscall"
	"time"

	"pgregory.net/rapid"

	"ursula/core/storage/vfs/faultfs"
)

// faults has the store and the disk behave in another way from now on.
func faults() *rapid.Generator[step] {
	return rapid.Custom(func(t *rapid.T) step {
		every := rapid.IntRange(1, 5).Draw(t, "every")
		fault := rapid.SampledFrom([]error{nil, errFault, errSlow}).Draw(t, "store")
		free := rapid.Int64Range(-1, 4<<20).Draw(t, "free")
		op := rapid.SampledFrom([]faultfs.Op{"", faultfs.OpRead, faultfs.OpWrite}).Draw(t, "disk")
		return func(_ context.Context, m *model) error {
			m.store.set(func(ctx context.Context, r request) error {
				if r.number%every != 0 {
					return nil
				}
				if fault == errSlow {
					time.Sleep(time.Second)
					return nil
				}
				return fault
			})
			m.disk.ClearRules()
			m.disk.SetFree(free)
			if op != "" {
				m.disk.Inject(faultfs.Rule{Op: op, Short: 1000, Err: syscall.EIO})
			}
			return nil
		}
	})
}
