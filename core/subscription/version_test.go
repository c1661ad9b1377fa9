package subscription_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

func TestALinkIsNotStoredWhileTheFeatureVersionIsUnknown(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Write("a", "")
		w.Pull("s", "", "a")
		unknown := errors.New("no member list")
		w.Metadata.Fail(func(operation, _ string) error {
			if operation == "version" {
				return unknown
			}
			return nil
		})
		// A claim moves the cursor to the first retained byte, and has to record what it skips.
		w.Streams.Write("a", "12345")
		w.Trim("a", 3)
		synctest.Wait()
		_, err := w.Claim(t.Context(), "s", "worker", subscription.Terms{})
		w.WantErr(err, unknown)
		w.WantLinks("s", "a explicit 0")

		w.Metadata.Fail(nil)
		time.Sleep(time.Minute)
		w.WantCursor(w.MustClaim("s", "worker").Streams[0], 3, 3)
	})
}
