package s3_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"ursula/infra/aws/s3"
)

// TestTheAgeOfAnObjectIsTheStores has a store whose clock is a year off.
func TestTheAgeOfAnObjectIsTheStores(t *testing.T) {
	setCredentials(t)
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().AddDate(-1, 0, 0).UTC()
		b := double(t, s3.Options{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", now.Format(http.TimeFormat))
			w.Header().Set("Last-Modified", now.Add(-40*time.Second).Format(http.TimeFormat))
			_, _ = w.Write([]byte("a"))
		})
		if content, _, age, err := b.ReadAged(t.Context(), "a.x", 1); err != nil || string(content) != "a" || age != 41*time.Second {
			t.Errorf("%q is %v old, %v", content, age, err)
		}
	})
}
