package server

import (
	"context"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/harness"
)

// TestRequestsAreServedDuringTheDrainDelay stops a node and an edge with a delay that does
// not pass during the test.
func TestRequestsAreServedDuringTheDrainDelay(t *testing.T) {
	t.Parallel()
	members := trio(t, func() config.Config { return plain(t) })
	run(t, members...)
	nodeConfig, edgeConfig := plain(t), plain(t)
	edgeConfig.Nodes = members[0].Cluster.Listen
	for _, c := range []*config.Config{&nodeConfig, &edgeConfig} {
		c.HealthListen, c.DrainDelay = harness.Address(t, "127.0.0.1"), time.Hour
	}
	client := speaking(t, 1, nil)
	for _, c := range []config.Config{nodeConfig, edgeConfig} {
		s := newTestServer(c, slog.New(slog.DiscardHandler))
		greeted, ended := make(greeting, 1), make(chan error, 1)
		go func() { ended <- s.run(context.Background(), greeted) }()
		var url string
		select {
		case url = <-greeted:
		case err := <-ended:
			t.Fatal(err)
		}
		t.Cleanup(func() {
			s.fail(context.Canceled) // a failure cuts the delay short
			<-ended
		})
		s.quit()
		for ask(t, client, "GET", "http://"+c.HealthListen+"/readyz", "").StatusCode == http.StatusOK {
			time.Sleep(time.Millisecond)
		}
		stream := url + "s"
		if got := ask(t, client, "PUT", stream, "kept"); got.StatusCode != http.StatusCreated {
			t.Errorf("edge %t: create: %s", c.Edge(), got.Status)
		}
		if got := text(t, ask(t, client, "GET", stream, "")); got != "kept" {
			t.Errorf("edge %t: read %q", c.Edge(), got)
		}
	}
}
