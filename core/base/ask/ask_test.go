package ask_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/ask"
)

func TestOnlyAnswersInTimeCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		takes := map[string]time.Duration{"a": 0, "b": time.Second, "c": 2 * time.Second, "d": 4 * time.Second}
		began := time.Now()
		got := ask.All(t.Context(), 3*time.Second, []string{"a", "b", "c", "d"},
			func(ctx context.Context, id string) (string, error) {
				select {
				case <-time.After(takes[id]):
				case <-ctx.Done():
					return "late", ctx.Err()
				}
				if id == "b" {
					return "no", errors.New("refused")
				}
				return "from " + id, nil
			})
		if want := map[string]string{"a": "from a", "c": "from c"}; !maps.Equal(got, want) {
			t.Errorf("answers %v, want %v", got, want)
		}
		if passed := time.Since(began); passed != 3*time.Second {
			t.Errorf("they took %v: all at once take 3s", passed)
		}
	})
}
