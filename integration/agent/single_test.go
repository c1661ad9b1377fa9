package agent

import (
	"context"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestASingleNodeRestarts changes the settings of a node that has nobody to hand its groups to.
// It keeps running while the settings are such that it could not serve.
func TestASingleNodeRestarts(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a")
	a := s.start()["a"]
	before, serve, secret := s.boots(t), s.wanted["serve"].(map[string]any), s.wanted["secret"]
	requireRefusal := func(want string) {
		t.Helper()
		s.write()
		await(t, func(context.Context) error { return a.said("alarm: the node is not restarted", want) })
		if now := s.boots(t); now["a"] != before["a"] {
			t.Fatalf("the node was restarted despite %q", want)
		}
	}
	serve["auth"], serve["auth-tokens"] = "tokens", "no-such-tokens"
	requireRefusal("no-such-tokens")
	delete(serve, "auth")
	delete(serve, "auth-tokens")
	delete(s.wanted, "secret")
	requireRefusal("refuse each other")

	s.wanted["secret"], serve["long-poll-timeout"] = secret, "2s"
	s.write()
	await(t, func(context.Context) error { return a.said("the node runs what is wanted") })
	s.awaitWhole()
}
