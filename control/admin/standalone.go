package admin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"ursula/control/placement"
)

// StandalonePath is where a node that is no member of a cluster describes itself. /v1/cluster
// answers 404 there, which is how programs tell the two apart.
const StandalonePath = "/v1/node/status"

// NewStandalone returns the handler of StandalonePath. Of the options it uses Node, Version and Boot.
func NewStandalone(status func() placement.Status, o Options) http.Handler {
	o.Log, o.Secret = slog.New(slog.DiscardHandler), func() string { return "" }
	return (&handler{Options: o}).serve([]route{{"GET", StandalonePath, func(h *handler, w http.ResponseWriter, _ *http.Request) error {
		return writeJSON(w, http.StatusOK, Status{h.Node, h.Version, h.Boot, status()})
	}}})
}

// AnyStatus is Status, but also describes a standalone node, as if it were a cluster.
func (c *Client) AnyStatus(ctx context.Context) (Status, error) {
	s, err := c.Status(ctx)
	if p := new(Problem); errors.As(err, &p) && p.Code == "no-cluster" {
		err = c.call(ctx, http.MethodGet, nil, &s, "v1", "node", "status")
	}
	return s, err
}
