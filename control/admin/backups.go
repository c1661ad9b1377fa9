package admin

import (
	"context"
	"log/slog"
	"net/http"

	"ursula/core/cold/backup"
)

// Backup is the status of a named backup.
type Backup = backup.Status

type backupRequest struct {
	Request string `json:"request"`
}

// Backups manages the backups in a node's object store. Methods may be called concurrently, and
// return before the work is done.
type Backups interface {
	Backups(ctx context.Context) ([]Backup, error)
	CheckedBackups(ctx context.Context) ([]Backup, error)
	CreateBackup(ctx context.Context, name, request string) error
	DeleteUnlessLastCopy(ctx context.Context, name string) error
	DeleteBackup(ctx context.Context, name string) error
}

// NewBackups returns the handler of /v1/backups. Changes need the secret. log may be nil.
func NewBackups(b Backups, secret func() string, log *slog.Logger) http.Handler {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	const name = "/v1/backups/{name}"
	return (&handler{backups: b, Secret: secret, Log: log}).serve([]route{
		{"GET", "/v1/backups", (*handler).listBackups},
		{"PUT", name, (*handler).createBackup},
		{"DELETE", name, (*handler).deleteBackup},
	})
}

func (h *handler) listBackups(w http.ResponseWriter, r *http.Request) error {
	list := h.backups.Backups
	if r.URL.Query().Has("check") {
		list = h.backups.CheckedBackups
	}
	all, err := list(r.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, append([]Backup{}, all...))
}

func (h *handler) createBackup(w http.ResponseWriter, r *http.Request) error {
	var body backupRequest
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	if err := h.backups.CreateBackup(r.Context(), r.PathValue("name"), body.Request); err != nil {
		return err
	}
	w.WriteHeader(http.StatusAccepted)
	return nil
}

func (h *handler) deleteBackup(w http.ResponseWriter, r *http.Request) error {
	remove := h.backups.DeleteUnlessLastCopy
	if acceptsLoss(r) {
		remove = h.backups.DeleteBackup
	}
	if err := remove(r.Context(), r.PathValue("name")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusAccepted)
	return nil
}

// Backups lists the named backups.
func (c *Client) Backups(ctx context.Context) (all []Backup, err error) {
	return all, c.call(ctx, http.MethodGet, nil, &all, "v1", "backups")
}

// CheckedBackups is like Backups, but has the node read their parts in the store.
func (c *Client) CheckedBackups(ctx context.Context) (all []Backup, err error) {
	return all, c.callWithQuery(ctx, http.MethodGet, "check", nil, &all, "v1", "backups")
}

// CreateBackup starts a backup. request is an idempotency key: reuse it only to retry the same
// backup.
func (c *Client) CreateBackup(ctx context.Context, name, request string) error {
	return c.call(ctx, http.MethodPut, backupRequest{request}, nil, "v1", "backups", name)
}

// DeleteBackup starts the deletion of a backup. Repeat it while the error satisfies ChecksCopies.
func (c *Client) DeleteBackup(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, nil, nil, "v1", "backups", name)
}
