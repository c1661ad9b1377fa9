package admin_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/control/admin"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
)

// repairer records the last request, and fails with err.
type repairer struct {
	admin.RepairMember
	got string
	err error
}

func (r *repairer) Put(_ context.Context, group uint32, key string, content []byte) (repair.Outcome, error) {
	r.got = fmt.Sprintf("%d %s %d", group, key, len(content))
	return repair.Stored, r.err
}

func (r *repairer) Read(context.Context, repair.Read) (repair.Part, error) {
	return repair.Part{}, r.err
}

func (r *repairer) Renew(_ context.Context, group uint32) error {
	r.got = fmt.Sprint("renew ", group)
	return r.err
}

func repairClient(t *testing.T, h http.Handler, secret string) repair.Cluster {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	c, err := admin.NewClient(secret, server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return c.Repair()
}

func TestRepairOverHTTP(t *testing.T) {
	r := new(repairer)
	h := admin.NewRepair(r, func() string { return "right" }, slog.New(slog.DiscardHandler))
	if _, err := repairClient(t, h, "wrong").Read(t.Context(), repair.Read{}); !admin.WrongSecret(err) {
		t.Errorf("a read with a wrong secret = %v", err)
	}
	if _, err := repairClient(t, http.NotFoundHandler(), "right").Read(t.Context(), repair.Read{}); !errors.Is(err, repair.ErrUnsupported) {
		t.Errorf("a read from a server without the route = %v", err)
	}
	c := repairClient(t, h, "right")
	if outcome, err := c.Put(t.Context(), 7, "g00007/1.cold", make([]byte, 100_000)); outcome != repair.Stored || r.got != "7 g00007/1.cold 100000" {
		t.Errorf("Put = %s, %v; the server got %q", outcome, err, r.got)
	}
	known := []error{
		repair.ErrRefused, objstore.ErrNotFound, objstore.ErrArchived, objstore.ErrRefused,
	}
	for _, r.err = range append(known, objstore.ErrUnavailable) {
		_, err := c.Read(t.Context(), repair.Read{})
		for _, each := range known {
			if err == nil || errors.Is(err, each) != (each == r.err) {
				t.Errorf("the server's %q arrives as %v", r.err, err)
			}
		}
	}
}

func TestRepairBetweenMembers(t *testing.T) {
	r, secret := new(repairer), func() string { return "right" }
	server := httptest.NewServer(admin.NewRepairMember(r, secret, slog.New(slog.DiscardHandler)))
	defer server.Close()
	member := admin.RepairMembers(func(ctx context.Context, member string) (net.Conn, error) {
		if member != "Node_2" {
			return nil, fmt.Errorf("there is no member %q", member)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}, secret)
	if err := member("Node_2").Renew(t.Context(), 3); err != nil || r.got != "renew 3" {
		t.Errorf("Renew = %v; the member got %q", err, r.got)
	}
}
