package server

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/harness"
)

// TestAFailedStartStopsEveryPartInOrder fails the last step of each role's start. The second
// attempt gets as far only if the first has released the data directory.
func TestAFailedStartStopsEveryPartInOrder(t *testing.T) {
	t.Parallel()
	soleMember := func() config.Config {
		c := plain(t)
		run(t, c)[0].end() // a cluster of one begins as a standalone node
		c.Cluster.NodeID, c.Cluster.Listen = "1", harness.Address(t, "127.0.0.1")
		return c
	}
	for name, role := range map[string]struct {
		config config.Config
		want   []stopStage
	}{
		"standalone": {plain(t), []stopStage{
			stopPacing, stopPublicPort, stopTelemetry, stopSubscriptionReloads, stopSubscriptions, stopWebhooks, stopSecretLookup,
			stopScrub, stopMonitor, stopStores, stopWatchdog, stopNode, stopAdminPort, stopHealthPort,
		}},
		"member": {soleMember(), []stopStage{
			stopPacing, stopPublicPort, stopTelemetry, stopSubscriptionReloads, stopSubscriptions, stopWebhooks, stopMemberLoops,
			stopScrub, stopMonitor, stopStores, stopWatchdog, stopNode, stopLinks, stopAdminPort, stopHealthPort,
		}},
		"edge": {edgeOf(run(t, soleMember())), []stopStage{
			stopPublicPort, stopTelemetry, stopMonitor, stopStores, stopNode, stopLinks, stopAdminPort, stopHealthPort,
		}},
	} {
		role.config.Listen, role.config.HealthListen = "127.0.0.1:1", "127.0.0.1:0"
		for attempt := range 2 {
			s := newTestServer(role.config, slog.New(slog.DiscardHandler))
			var stopped []stopStage
			listen, refused := s.env.Listen, errors.New("the public address is in use")
			s.env.Listen = func(address string) (net.Listener, error) {
				if address != role.config.Listen {
					return listen(address)
				}
				for stage, stop := range s.stops {
					if stop != nil {
						s.stops[stage] = func() error {
							stopped = append(stopped, stopStage(stage))
							return stop()
						}
					}
				}
				return nil, refused
			}
			if err := s.run(t.Context(), io.Discard); !errors.Is(err, refused) || !slices.Equal(stopped, role.want) {
				t.Errorf("%s, attempt %d: run returned %v after stages %v, want %v", name, attempt, err, stopped, role.want)
			}
		}
	}
}
