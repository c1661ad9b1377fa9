package admin_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/control/admin"
)

func TestAnswerOfAProxyIsNoSuccess(t *testing.T) {
	for _, page := range []string{"<h1>Back soon</h1>", `{"status":"maintenance"}`, "{}", "null", ""} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, page) }))
		t.Cleanup(proxy.Close)
		c, _ := admin.NewClient("secret", proxy.URL)
		ctx := t.Context()
		errorOf := func(_ any, err error) error { return err }
		for name, err := range map[string]error{
			"Status":       errorOf(c.Status(ctx)),
			"Drain":        errorOf(c.Drain(ctx, "1")),
			"Transfer":     c.Transfer(ctx, 0, "1"),
			"Backups":      errorOf(c.Backups(ctx)),
			"CreateBackup": c.CreateBackup(ctx, "b", "r"),
			"DeleteBackup": c.DeleteBackup(ctx, "b"),
			"Purge":        errorOf(c.Purge(ctx, admin.PurgeRequest{})),
			"Scrub":        errorOf(c.Scrub(ctx, func(string) {})),
			"Digest":       errorOf(c.Digest(ctx, 0, 0, 0)),
		} {
			if !errors.Is(err, admin.ErrUnreachable) {
				t.Errorf("%s, answered with %q: %v", name, page, err)
			}
		}
		if c.Stop(ctx, "boot") == nil {
			t.Errorf("Stop, answered with %q, succeeded", page)
		}
	}
}

// TestWaitFollowsTheNodeThatMadeTheChange drains a node that is first in the list, and cannot store
// the new member list.
func TestWaitFollowsTheNodeThatMadeTheChange(t *testing.T) {
	node := func(stalled bool, status string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if stalled && r.Method != http.MethodGet {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_, _ = io.WriteString(w, status)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	c, _ := admin.NewClient("secret", node(true, `{"member_list":1}`), node(false, `{"member_list":2,"members":[{"id":"a","state":"draining"}]}`))
	list, err := c.Drain(t.Context(), "a")
	if err != nil || list != 2 {
		t.Fatal(list, err)
	}
	status, err := c.Status(t.Context())
	if reached, progress := admin.Drained("a", list)(status); !reached || err != nil {
		t.Errorf("%s, %v", progress, err)
	}
}

// The first node may have deleted the backup that the second one does not find, unless the request
// never reached it.
func TestARefusalAfterAnUnknownOutcomeIsNotDefinite(t *testing.T) {
	node := func(status int) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(s.Close)
		return s
	}
	first, second := node(http.StatusServiceUnavailable), node(http.StatusNotFound)
	for _, reached := range []bool{true, false} {
		if !reached {
			first.Close()
		}
		c, _ := admin.NewClient("secret", first.URL, second.URL)
		err := c.DeleteBackup(t.Context(), "b")
		p := new(admin.Problem)
		if refused := errors.As(err, &p) && p.Status == http.StatusNotFound; refused == reached || errors.Is(err, admin.ErrUnavailable) != reached {
			t.Errorf("reached %v: %v", reached, err)
		}
	}
}
