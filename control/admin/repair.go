package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"

	"ursula/core/cold/repair"
	"ursula/core/objstore"
)

// RepairMember is one node's part of a repair. Its methods concern only the groups that it leads,
// and its own stores.
type RepairMember interface {
	repair.Cluster
	// Renew is one group's part of Finish.
	Renew(ctx context.Context, group uint32) error
	// Recheck tells the node that an object has been put back. Without a key, the node checks all
	// known damage again.
	Recheck(ctx context.Context, key string) error
}

// The codes of the problems that a repair's client tells apart.
const (
	codeRefused  = "repair-refused"
	codeNoObject = "no-such-object"
	codeArchived = "object-archived"
	codeDenied   = "object-denied"
)

// errNoObject stands for objstore.ErrNotFound in the answer to a read. For other routes that is a
// failure of the store.
var errNoObject = errors.New("there is nothing to read")

// These stand for objstore.ErrArchived and objstore.ErrRefused in the answer to a read.
var (
	errArchivedObject = errors.New("the object must be restored first")
	errDeniedObject   = errors.New("the store denies the read")
)

// The requests and answers that package repair has no type for.
type (
	keyRequest struct {
		Group uint32 `json:"group"`
		Key   string `json:"key,omitempty"`
	}
	replaceRequest struct {
		Group uint32       `json:"group"`
		With  replacements `json:"with"`
	}
	outcomes struct {
		Outcomes []repair.Outcome `json:"outcomes"`
	}
	checkedMembers struct {
		Members []repair.Checked `json:"members"`
	}
	salvaged struct {
		Bytes int64 `json:"bytes"`
	}
	streamBytes struct {
		Data []byte `json:"data"`
	}
)

type replacements []repair.Replacement

// UnmarshalJSON stops at the replacement that exceeds repair.MaxReplace, for which the leader
// refuses all. The rest could take 30 times their size in memory.
func (all *replacements) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	if first, err := d.Token(); err != nil || first != nil && first != json.Delim('[') {
		return errors.New("the replacements are not a list")
	}
	*all = nil
	for size := 0; size <= repair.MaxReplace && d.More(); {
		var r repair.Replacement
		if err := d.Decode(&r); err != nil {
			return err
		}
		*all, size = append(*all, r), size+r.Size()
	}
	return nil
}

const (
	// maxReplaceBody allows for the expansion of bytes, names and numbers in JSON.
	maxReplaceBody = 3 * repair.MaxReplace
	// maxRepairUploads limits the requests with objects or replacements that a handler holds in
	// memory. Others wait.
	maxRepairUploads = 2
)

// NewRepair returns the handler of /v1/repair/, which needs the secret.
func NewRepair(c repair.Cluster, secret func() string, log *slog.Logger) http.Handler {
	return (&handler{Secret: secret, Log: log}).serve(repairRoutes(c))
}

// NewRepairMember is like NewRepair, for the requests of other members.
func NewRepairMember(m RepairMember, secret func() string, log *slog.Logger) http.Handler {
	return (&handler{Secret: secret, Log: log}).serve(append(repairRoutes(m),
		repairStep("renew", maxBody, func(ctx context.Context, r keyRequest) (any, error) { return nil, m.Renew(ctx, r.Group) }),
		repairStep("recheck", maxBody, func(ctx context.Context, r keyRequest) (any, error) { return nil, m.Recheck(ctx, r.Key) }),
	))
}

func repairRoutes(c repair.Cluster) []route {
	uploads := make(chan struct{}, maxRepairUploads)
	return []route{
		repairStep("describe", 0, func(ctx context.Context, _ any) (any, error) { return c.Describe(ctx) }),
		repairStep("check", maxBody, func(ctx context.Context, q repair.Check) (any, error) {
			members, err := c.Check(ctx, q)
			return checkedMembers{members}, err
		}),
		repairStep("reclaim", 0, func(ctx context.Context, _ any) (any, error) { return nil, c.Reclaim(ctx) }),
		repairStep("finish", 0, func(ctx context.Context, _ any) (any, error) { return nil, c.Finish(ctx) }),
		repairStep("objects", maxBody, func(ctx context.Context, q repair.Query) (any, error) { return c.Objects(ctx, q) }),
		repairStep("ranges", maxBody, func(ctx context.Context, q repair.Query) (any, error) { return c.Ranges(ctx, q) }),
		repairStep("read", maxBody, func(ctx context.Context, r repair.Read) (any, error) {
			part, err := c.Read(ctx, r)
			return part, objectReadError(err)
		}),
		repairStep("list", maxBody, func(ctx context.Context, l repair.Listing) (any, error) { return c.List(ctx, l) }),
		repairStep("read-stream", maxBody, func(ctx context.Context, r repair.StreamRead) (any, error) {
			data, err := c.ReadStream(ctx, r.Stream(), r.From, r.To)
			return streamBytes{data}, readError(err)
		}),
		repairStep("salvage", maxBody, func(ctx context.Context, r keyRequest) (any, error) {
			moved, err := c.Salvage(ctx, r.Group, r.Key)
			return salvaged{moved}, err
		}),
		inTurn(uploads, repairStep("replace", maxReplaceBody, func(ctx context.Context, r replaceRequest) (any, error) {
			all, err := c.Replace(ctx, r.Group, r.With)
			return outcomes{all}, err
		})),
		inTurn(uploads, route{"POST", "/v1/repair/put", func(_ *handler, w http.ResponseWriter, r *http.Request) error { return putObject(c, w, r) }}),
	}
}

// repairStep returns a route whose request is JSON of at most limit bytes. With a limit of 0 it
// ignores the body.
func repairStep[Request any](name string, limit int64, do func(context.Context, Request) (any, error)) route {
	return route{"POST", "/v1/repair/" + name, func(_ *handler, w http.ResponseWriter, r *http.Request) error {
		var request Request
		if limit == 0 {
			// The server notices that a client has left only after the body.
			_, _ = readBody(w, r, maxBody)
		} else if err := readJSONUpTo(w, r, limit, &request); err != nil {
			return err
		}
		answer, err := do(r.Context(), request)
		switch {
		case err != nil:
			return err
		case answer == nil:
			w.WriteHeader(http.StatusNoContent)
			return nil
		}
		return writeJSON(w, http.StatusOK, answer)
	}}
}

// inTurn makes a route's requests wait for room in a semaphore.
func inTurn(running chan struct{}, of route) route {
	return route{of.method, of.path, func(h *handler, w http.ResponseWriter, r *http.Request) error {
		select {
		case running <- struct{}{}:
			defer func() { <-running }()
			return of.serve(h, w, r)
		case <-r.Context().Done():
			return r.Context().Err()
		}
	}}
}

func putObject(c repair.Cluster, w http.ResponseWriter, r *http.Request) error {
	group, err := strconv.ParseUint(r.URL.Query().Get("group"), 10, 32)
	if err != nil {
		return fmt.Errorf("%w: group must be a number", errQuery)
	}
	content, err := readBody(w, r, repair.MaxObject)
	if err != nil {
		return err
	}
	outcome, err := c.Put(r.Context(), uint32(group), r.URL.Query().Get("key"), content)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, outcomes{[]repair.Outcome{outcome}})
}

// objectReadError is readError for an object. It also marks the failures that concern only that
// object, for which a repair does not give up the whole source.
func objectReadError(err error) error {
	switch {
	case errors.Is(err, objstore.ErrArchived):
		return fmt.Errorf("%w: %w", errArchivedObject, err)
	case errors.Is(err, objstore.ErrRefused):
		return fmt.Errorf("%w: %w", errDeniedObject, err)
	}
	return readError(err)
}

func readError(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%w: %w", errNoObject, err)
	}
	return err
}
