package admin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
)

// ErrNoFormerStore says that a node has not left a store of this name.
var ErrNoFormerStore = errors.New("not a former store of this node")

// FormerStore is an object store that a node has left, and that still holds data.
type FormerStore struct {
	Store    string `json:"store"`              // URL in the syntax of --cold
	Endpoint string `json:"endpoint,omitempty"` // URL in the syntax of --s3-endpoint
	// Copied means that the current store has this store's objects and a checkpoint of each group,
	// so this store can be purged.
	Copied bool `json:"copied"`
}

// PurgeRequest names the former store to purge.
type PurgeRequest struct {
	Store string `json:"store"`
	// WithBackups purges the store even if the current store lacks its named backups.
	WithBackups bool `json:"with_backups,omitempty"`
	// AcceptLoss purges the store even if it has the last good copy of damaged data.
	AcceptLoss bool `json:"accept_loss,omitempty"`
}

// Purged is the result of one request. The request must be repeated until Left is 0.
type Purged struct {
	Deleted int `json:"deleted"`
	Left    int `json:"left"`
}

// FormerStores manages the former stores of one node. Methods may be called concurrently.
type FormerStores interface {
	List() []FormerStore
	// Purge deletes from a former store for some seconds. It deletes nothing if the error wraps
	// ErrNoFormerStore or moving.ErrNeeded.
	Purge(ctx context.Context, r PurgeRequest) (Purged, error)
}

// NewFormerStores returns the handler of /v1/node/former-stores. A purge needs the secret.
func NewFormerStores(stores FormerStores, secret func() string, log *slog.Logger) http.Handler {
	list := func(_ *handler, w http.ResponseWriter, _ *http.Request) error {
		return writeJSON(w, http.StatusOK, append([]FormerStore{}, stores.List()...))
	}
	purge := func(_ *handler, w http.ResponseWriter, r *http.Request) error {
		var body PurgeRequest
		if err := readJSON(w, r, &body); err != nil {
			return err
		}
		done, err := stores.Purge(r.Context(), body)
		if err != nil {
			return err
		}
		return writeJSON(w, http.StatusOK, done)
	}
	return (&handler{Secret: secret, Log: log}).serve([]route{
		{"GET", "/v1/node/former-stores", list},
		{"POST", "/v1/node/former-stores/purge", purge},
	})
}

// FormerStores lists the former stores of a node.
func (c *Client) FormerStores(ctx context.Context) (all []FormerStore, err error) {
	return all, c.call(ctx, http.MethodGet, nil, &all, "v1", "node", "former-stores")
}

// Purge deletes a part of a former store of a node. It has no time limit but that of ctx,
// because the node first lists both stores.
func (c *Client) Purge(ctx context.Context, r PurgeRequest) (done Purged, err error) {
	return done, c.patient().call(ctx, http.MethodPost, r, &done, "v1", "node", "former-stores", "purge")
}
