package transport_test

import (
	"testing"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

// BenchmarkCall is a small call from several goroutines.
func BenchmarkCall(b *testing.B) {
	var calls transporttest.Calls
	one, two := transporttest.OnTCP(b, "1", calls.Count()), transporttest.OnTCP(b, "2")
	echoing(two)
	one.SetPeers(map[string]string{"2": two.Address})
	transporttest.AwaitThat(b, one, func(l transport.LinkStatus) bool { return l.Connected })
	for name, callers := range map[string]int{"callers=1": 1, "callers=64": 64} {
		b.Run(name, func(b *testing.B) {
			payload := make([]byte, 256)
			calls.Measure(b, func() {
				transporttest.Share(b, callers, func(_ uint32, n int) {
					for range n {
						if _, err := one.Call(b.Context(), "2", echo, payload); err != nil {
							b.Error(err)
						}
					}
				})
			})
		})
	}
}
