package admin_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"

	"ursula/control/admin"
	"ursula/core/cold/manifest"
)

// shelf has backups that are complete at once.
type shelf struct{ all []admin.Backup }

func (s *shelf) Backups(context.Context) ([]admin.Backup, error) { return s.all, nil }

func (s *shelf) CheckedBackups(ctx context.Context) ([]admin.Backup, error) { return s.Backups(ctx) }

func (s *shelf) CreateBackup(_ context.Context, name, request string) error {
	if name == "taken" {
		return fmt.Errorf("%w: %s", manifest.ErrBackupExists, name)
	}
	s.all = append(s.all, admin.Backup{Name: name, Request: request, Groups: 2, Of: 2})
	return nil
}

func (s *shelf) DeleteBackup(_ context.Context, name string) error {
	before := len(s.all)
	s.all = slices.DeleteFunc(s.all, func(b admin.Backup) bool { return b.Name == name })
	if len(s.all) == before {
		return manifest.ErrNoBackup
	}
	return nil
}

func TestBackups(t *testing.T) {
	server := httptest.NewServer(admin.NewBackups(&shelf{}, func() string { return secret }, nil))
	defer server.Close()
	c := client(t, server.URL)
	if all, err := c.Backups(t.Context()); err != nil || len(all) != 0 {
		t.Errorf("at first: %+v, %v", all, err)
	}
	if err := c.CreateBackup(t.Context(), "a", "r"); err != nil {
		t.Fatal(err)
	}
	if all, err := c.Backups(t.Context()); err != nil || len(all) != 1 || all[0].Request != "r" || !all[0].Complete() {
		t.Errorf("afterwards: %+v, %v", all, err)
	}
	stranger, err := admin.NewClient("", server.URL)
	if err != nil {
		t.Fatal(err)
	}
	for want, err := range map[int]error{
		401: stranger.DeleteBackup(t.Context(), "a"),
		404: c.DeleteBackup(t.Context(), "b"),
		409: c.CreateBackup(t.Context(), "taken", "r"),
	} {
		if p := new(admin.Problem); !errors.As(err, &p) || p.Status != want {
			t.Errorf("got %v, want %d", err, want)
		}
	}
	if err := c.DeleteBackup(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

func (s *shelf) DeleteUnlessLastCopy(ctx context.Context, name string) error {
	return s.DeleteBackup(ctx, name)
}
