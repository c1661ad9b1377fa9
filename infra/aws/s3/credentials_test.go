package s3_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/infra/aws/s3"
)

// useRole makes the credentials come from a stand-in for the endpoint of ECS. For the nth request,
// issue returns a key and its lifetime, or no key to refuse the request.
func useRole(t *testing.T, issue func(n int32) (key string, lifetime time.Duration)) {
	var requests atomic.Int32
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		key, lifetime := issue(requests.Add(1))
		if key == "" {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, `{"code":"AccessDenied","message":"the role is gone"}`)
			return
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"AccessKeyId": key, "SecretAccessKey": "s", "Token": "t", "Expiration": time.Now().Add(lifetime)})
	}))
	t.Cleanup(source.Close)
	setCredentials(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", source.URL)
}

// refuseOldKey is a store for which the key OLD has expired.
func refuseOldKey(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.Header.Get("Authorization"), "Credential=OLD/") {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, "<Error><Code>ExpiredToken</Code></Error>")
	}
}

func TestAKeyThatTheStoreRefusesAsExpiredIsReplaced(t *testing.T) {
	useRole(t, func(n int32) (string, time.Duration) {
		if n == 1 {
			return "OLD", 6 * time.Hour
		}
		return "NEW", 6 * time.Hour
	})
	store := double(t, s3.Options{}, refuseOldKey)
	_ = store.Put(t.Context(), "a.bin", []byte("x")) // it may fail, or be repeated
	if err := store.Put(t.Context(), "a.bin", []byte("x")); err != nil {
		t.Error(err)
	}
}

func TestAnExpiredKeyIsReportedWithTheFailureOfItsRefresh(t *testing.T) {
	useRole(t, func(n int32) (string, time.Duration) {
		if n == 1 {
			return "OLD", -time.Second
		}
		return "", 0
	})
	store := double(t, s3.Options{}, refuseOldKey)
	_ = store.Put(t.Context(), "a.bin", []byte("x")) // the first request only fetches the key
	// The SDK does not repeat the refresh for a minute.
	for range 2 {
		if err := store.Put(t.Context(), "a.bin", []byte("x")); err == nil || !strings.Contains(err.Error(), "the role is gone") {
			t.Errorf("got %v, want the cause", err)
		}
	}
}
