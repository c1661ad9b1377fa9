package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/stores/moving"
	"ursula/core/base/iolock"
	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/httpapi/problem"
)

// Cluster is what the API administers. Methods may be called concurrently, and
// work from any node.
type Cluster interface {
	// Status describes the cluster as this node sees it. It may poll the members to learn which
	// have caught up.
	Status() placement.Status
	// Update replaces the member list with the result of change, and retries after a conflict. Its
	// error wraps that of change.
	Update(ctx context.Context, change func(membership.List) (membership.List, error)) error
	// Transfer makes a voter the leader of a group, and returns once it leads.
	Transfer(ctx context.Context, group uint32, to string) error
	// Runs reports whether a member's process answers with the data directory id in the member
	// list. It waits for about a second.
	Runs(ctx context.Context, id string) bool
}

// Options describe the node that serves.
type Options struct {
	Node    string
	Version string // program version
	Boot    string // boot id: unique to this process
	// ClusterPort is reported in the status.
	ClusterPort placement.PortAccess
	// Secret returns the bearer token that changes require, or "" if it is not known yet.
	Secret func() string
	// Stalled describes the stall of the disk that has taken the node out of service, or returns
	// "". It may be nil.
	Stalled func() string
	// Stop starts a graceful shutdown and returns at once. It is idempotent.
	Stop func()
	// Digest hashes this node's replica of a group as of the first command whose index is at least
	// from or, after timeout, in its current state. The error wraps ErrGroup if there is no such
	// group.
	Digest func(ctx context.Context, group uint32, from uint64, timeout time.Duration) (Digest, error)
	// Damage returns the cluster's list of damage (see audit.List). It may be nil.
	Damage func(ctx context.Context) ([]cold.DamageNote, error)
	// CheckCopies is repair.Cluster.Check. It may be nil.
	CheckCopies func(ctx context.Context, c repair.Check) ([]repair.Checked, error)
	Log         *slog.Logger // logger for server errors; nil discards
}

type handler struct {
	cluster   Cluster
	backups   Backups
	digesting iolock.Mutex // held while a digest is computed
	runs      checksumRuns
	Options
}

// serveFunc answers a request. One that returns an error has written nothing.
type serveFunc func(h *handler, w http.ResponseWriter, r *http.Request) error

type route struct {
	method, path string
	serve        serveFunc
}

func routes() []route {
	const id = "/v1/cluster/members/{id}"
	return []route{
		{"GET", "/v1/cluster", (*handler).status},
		{"POST", "/v1/cluster/members", (*handler).add},
		{"DELETE", id, (*handler).remove},
		{"POST", id + "/replace", (*handler).replace},
		{"POST", id + "/drain", (*handler).drain},
		{"POST", id + "/undrain", (*handler).undrain},
		{"POST", "/v1/cluster/groups/{group}/transfer", (*handler).transfer},
		{"POST", "/v1/node/stop", (*handler).stop},
		{"GET", "/v1/node/groups/{group}/digest", (*handler).digest},
	}
}

// New returns the handler of everything below /v1/.
func New(c Cluster, o Options) http.Handler {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Stalled == nil {
		o.Stalled = func() string { return "" }
	}
	return (&handler{cluster: c, Options: o}).serve(routes())
}

func (h *handler) serve(routes []route) http.Handler {
	mux := http.NewServeMux()
	allowed := map[string][]string{}
	for _, r := range routes {
		mux.Handle(r.method+" "+r.path, h.wrap(authorized(r.serve)))
		allowed[r.path] = append(allowed[r.path], r.method)
	}
	for path, methods := range allowed {
		mux.Handle(path, h.wrap(refuseMethod(methods)))
	}
	mux.Handle("/", h.wrap(func(*handler, http.ResponseWriter, *http.Request) error { return errPath }))
	return mux
}

func refuseMethod(allowed []string) serveFunc {
	slices.Sort(allowed)
	return func(_ *handler, w http.ResponseWriter, _ *http.Request) error {
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		return errMethod
	}
}

func (h *handler) wrap(serve serveFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := serve(h, w, r); err != nil {
			h.refuse(w, r, err)
		}
	})
}

func writeJSON(w http.ResponseWriter, status int, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n'))
	return nil
}

// maxBody is the size in bytes of the largest request.
const maxBody = 64 << 10

func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	return readJSONUpTo(w, r, maxBody, into)
}

func readJSONUpTo(w http.ResponseWriter, r *http.Request, limit int64, into any) error {
	body, err := readBody(w, r, limit)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("%w: %w", errBody, err)
	}
	return nil
}

func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if tooBig := new(http.MaxBytesError); errors.As(err, &tooBig) {
		return nil, fmt.Errorf("%w than %d KiB", errTooBig, limit>>10)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", errBody, err)
	}
	return body, nil
}

func (h *handler) status(w http.ResponseWriter, _ *http.Request) error {
	s := h.cluster.Status()
	s.ClusterPort = h.ClusterPort
	// The status stops changing while the node waits to store a member list, so it may be older
	// than the stall.
	self := slices.IndexFunc(s.Members, func(m placement.MemberStatus) bool { return m.ID == h.Node })
	if why := h.Stalled(); why != "" && self >= 0 {
		s.Members = slices.Clone(s.Members)
		s.Members[self].Health.Unfit = why
	}
	return writeJSON(w, http.StatusOK, Status{h.Node, h.Version, h.Boot, s})
}

// change writes a member list and answers with its version.
func (h *handler) change(w http.ResponseWriter, r *http.Request, change func(membership.List, time.Time) (membership.List, error)) error {
	if why := h.Stalled(); why != "" {
		// The node would commit the change, and then wait for its disk instead of answering.
		return fmt.Errorf("node %s changes no members, because %s: ask another node", h.Node, why)
	}
	var asked accepted
	err := h.cluster.Update(r.Context(), func(list membership.List) (membership.List, error) {
		if list.Version == 0 {
			return list, errNotBootstrapped
		}
		next, err := change(list, time.Now())
		asked.MemberList = next.Version
		return next, err
	})
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusAccepted, asked)
}

func (h *handler) add(w http.ResponseWriter, r *http.Request) error {
	var body memberRequest
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	return h.change(w, r, func(list membership.List, now time.Time) (membership.List, error) {
		return list.Add(membership.Peer(body), now)
	})
}

func (h *handler) remove(w http.ResponseWriter, r *http.Request) error {
	id := r.PathValue("id")
	return h.changeUnlessLastCopy(w, r, id, func(list membership.List, now time.Time) (membership.List, error) {
		return list.Remove(id, now)
	})
}

func (h *handler) replace(w http.ResponseWriter, r *http.Request) error {
	var body memberRequest
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	id := r.PathValue("id")
	if body.ID == "" {
		body.ID = id
	}
	if body.ID != id { // a member whose disk is replaced has stopped
		return h.changeUnlessLastCopy(w, r, id, func(list membership.List, now time.Time) (membership.List, error) {
			return list.Replace(id, membership.Peer(body), now)
		})
	}
	runs := h.cluster.Runs(r.Context(), id)
	return h.change(w, r, func(list membership.List, now time.Time) (membership.List, error) {
		if m, _ := list.Find(id); runs && m.State == membership.Joining && m.Address == body.Address {
			return list, nil // the replacement is already joining
		} else if runs {
			return list, fmt.Errorf("%w: stop node %s first, and see that nothing starts it with the disk that it has", errRuns, id)
		}
		return list.Replace(id, membership.Peer(body), now)
	})
}

func (h *handler) drain(w http.ResponseWriter, r *http.Request) error {
	return h.change(w, r, func(list membership.List, now time.Time) (membership.List, error) {
		return list.Drain(r.PathValue("id"), now)
	})
}

func (h *handler) undrain(w http.ResponseWriter, r *http.Request) error {
	return h.change(w, r, func(list membership.List, now time.Time) (membership.List, error) {
		return list.Undrain(r.PathValue("id"), now)
	})
}

func (h *handler) transfer(w http.ResponseWriter, r *http.Request) error {
	var body transferRequest
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	group, err := strconv.ParseUint(r.PathValue("group"), 10, 32)
	if err != nil {
		return ErrGroup
	}
	if err := transferable(h.cluster.Status(), uint32(group), body.To); err != nil {
		return err
	}
	if err := h.cluster.Transfer(r.Context(), uint32(group), body.To); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// transferable returns an error if the target would have to give up the leadership at once, or
// would delay appends.
func transferable(s placement.Status, group uint32, to string) error {
	i := slices.IndexFunc(s.Groups, func(g placement.GroupStatus) bool { return g.ID == group })
	if i < 0 {
		return ErrGroup
	}
	if !slices.Contains(s.Groups[i].Voters, to) {
		return fmt.Errorf("%w: %q", errNoVoter, to)
	}
	for _, m := range s.Members {
		switch {
		case m.ID != to:
		case !m.Reachable:
			return fmt.Errorf("%w: node %s does not answer", errNoLead, to)
		case m.State != membership.Active:
			return fmt.Errorf("%w: node %s is %s", errNoLead, to, m.State)
		case m.Health.Unfit != "":
			return fmt.Errorf("%w: node %s is unfit: %s", errNoLead, to, m.Health.Unfit)
		case m.Cold.Store != "" && m.Health.Store == placement.StoreFailing:
			return fmt.Errorf("%w: the object store of node %s fails", errNoLead, to)
		case slices.Contains(s.Groups[i].Behind, to):
			return fmt.Errorf("%w: node %s has not caught up", errNoLead, to)
		}
	}
	return nil
}

// stop stops this process. A caller can pass a boot id, so that a retried request does not stop the
// next process.
func (h *handler) stop(w http.ResponseWriter, r *http.Request) error {
	if boot := r.URL.Query().Get("boot"); boot != "" && boot != h.Boot {
		return errBoot
	}
	w.WriteHeader(http.StatusAccepted)
	h.Stop()
	return nil
}

// Status is the cluster as one node sees it, and which node that is.
type Status struct {
	Node    string `json:"node"`
	Version string `json:"version"` // program version
	Boot    string `json:"boot"`    // boot id: changes with each start
	placement.Status
}

// accepted answers a change of the member list.
type accepted struct {
	MemberList uint64 `json:"member_list"` // the version that records the change
}

// memberRequest names a node to be added.
type memberRequest struct {
	ID      string `json:"id"`
	Address string `json:"address"`
}

type transferRequest struct {
	To string `json:"to"`
}

// StandalonePath is where a node that is no member of a cluster describes itself. /v1/cluster
// answers 404 there, which is how programs tell the two apart.
const StandalonePath = "/v1/node/status"

// NewStandalone returns the handler of StandalonePath. Of the options it uses Node, Version and
// Boot.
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

// StreamsHint ends the refusal of a path that the admin port does not have.
const StreamsHint = "Streams are on the client port (--listen), which is 4437 by default"

// Errors of the handler itself.
var (
	errBody            = errors.New("request body is not JSON of the documented form")
	errTooBig          = errors.New("request body is larger")
	errMethod          = errors.New("method is not allowed here")
	errPath            = errors.New("no such path on the admin port. " + StreamsHint)
	errNoVoter         = errors.New("not a voter of the group")
	errNoLead          = errors.New("the node may not lead")
	errRuns            = errors.New("its process runs")
	errBoot            = errors.New("another process runs by now")
	errQuery           = errors.New("query is not of the documented form")
	errBusy            = errors.New("another digest is being computed")
	errNotBootstrapped = errors.New("the cluster has not begun yet")
	errSecret          = errors.New("this needs the cluster's admin secret: give ursula ctl --secret-file DATA/admin-secret, of the data directory of any member, or set URSULA_ADMIN_SECRET")
)

// ErrGroup says that there is no such group.
var ErrGroup = errors.New("no such group")

// errorTable maps the errors of the admin API to statuses and codes.
var errorTable = problem.Table{
	problem.On(errBody, http.StatusBadRequest, "invalid-request"),
	problem.On(errTooBig, http.StatusRequestEntityTooLarge, "body-too-large"),
	problem.On(errMethod, http.StatusMethodNotAllowed, "method-not-allowed"),
	problem.On(errPath, http.StatusNotFound, "not-found"),
	problem.On(errQuery, http.StatusBadRequest, "invalid-request"),
	problem.On(ErrGroup, http.StatusNotFound, "no-such-group"),
	problem.On(errNoVoter, http.StatusConflict, "not-a-voter"),
	problem.On(errNoLead, http.StatusConflict, "may-not-lead"),
	problem.On(errRuns, http.StatusConflict, "member-runs"),
	problem.On(errBoot, http.StatusConflict, "another-process"),
	problem.On(errSecret, http.StatusUnauthorized, codeSecret),
	problem.On(manifest.ErrBackupName, http.StatusBadRequest, "invalid-request"),
	problem.On(manifest.ErrBackupExists, http.StatusConflict, "backup-exists"),
	problem.On(manifest.ErrNoBackup, http.StatusNotFound, "no-such-backup"),
	problem.On(manifest.ErrNone, http.StatusConflict, "no-manifest"),
	problem.On(repair.ErrRefused, http.StatusUnprocessableEntity, codeRefused),
	problem.On(errNoObject, http.StatusNotFound, codeNoObject),
	problem.On(errArchivedObject, http.StatusServiceUnavailable, codeArchived),
	problem.On(errDeniedObject, http.StatusServiceUnavailable, codeDenied),
	problem.On(ErrNoFormerStore, http.StatusNotFound, "no-such-store"),
	problem.On(moving.ErrNeeded, http.StatusConflict, "store-needed"),
	problem.On(audit.ErrLastCopy, http.StatusConflict, "last-good-copy"),
	problem.On(errCheckingCopies, http.StatusConflict, codeCheckingCopies),
	problem.On(backup.ErrVerifying, http.StatusConflict, codeCheckingCopies),
	problem.On(membership.ErrInvalid, http.StatusBadRequest, "invalid-member"),
	problem.On(membership.ErrUnknown, http.StatusNotFound, "no-such-member"),
	problem.On(membership.ErrExists, http.StatusConflict, "member-exists"),
	problem.On(membership.ErrFull, http.StatusConflict, "too-many-members"),
	problem.On(membership.ErrStore, http.StatusConflict, "store-not-shared"),
	problem.On(membership.ErrState, http.StatusConflict, "wrong-state"),
	problem.On(membership.ErrTooFew, http.StatusConflict, "too-few-members"),
	problem.Otherwise(http.StatusServiceUnavailable, "unavailable"),
}

// refuse responds with the problem for err. An error without a rule of its own comes from the
// cluster, such as a lost quorum. It may be temporary, and the operator gets its text.
func (h *handler) refuse(w http.ResponseWriter, r *http.Request, err error) {
	rule := errorTable.Match(err)
	if rule.Err == nil {
		h.Log.Warn("admin request failed", "method", r.Method, "path", r.URL.Path, "error", err)
	}
	problem.WriteError(w, err, rule.Problem(err.Error()))
}
