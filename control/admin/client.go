package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"ursula/control/membership"
	"ursula/core/base/backoff"
	"ursula/core/base/redirect"
)

// Problem is a refusal by the server.
type Problem struct {
	Status int    `json:"status"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
}

func (p *Problem) Error() string { return p.Detail }

// Denied reports whether err is a node's refusal of the caller. That can pass: a node whose admin
// port is closed refuses even the right secret early in its start.
func Denied(err error) bool {
	p := new(Problem)
	return errors.As(err, &p) && (p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden)
}

// WrongSecret reports whether err comes from a node that knows the admin secret, and has not been
// given it.
func WrongSecret(err error) bool {
	p := new(Problem)
	return errors.As(err, &p) && p.Code == codeSecret
}

// ErrUnreachable says that none of the admin addresses gave an answer.
var ErrUnreachable = errors.New("no admin address answers")

// ErrUnavailable says that at least one node answered, and none could do what was asked.
var ErrUnavailable = errors.New("no node can do that now")

// Client speaks to the first of several nodes that answers. Every request may be
// repeated, so it goes to the next node also when the outcome at one is unknown.
// It begins with the node that answered last: one whose disk hangs may delay every
// request, or report a status that never shows a change made at another node.
// Methods may be called concurrently.
type Client struct {
	acceptLoss bool // see AcceptingLoss
	probes     bool // see whileAlive

	addresses []*url.URL
	secret    string
	http      *http.Client
	answered  *atomic.Int32 // index in addresses; shared with copies of the Client

	Pause time.Duration // polling interval
}

// attemptTimeout bounds a request to one node.
const attemptTimeout = 15 * time.Second

// NewClient returns a client of nodes given by their admin URLs, such as
// http://127.0.0.1:4438. Requests that change something need the cluster's admin
// secret, and so do all others if the access policy closes the admin port.
func NewClient(secret string, addresses ...string) (*Client, error) {
	c := &Client{secret: secret, answered: new(atomic.Int32), http: redirect.Confine(&http.Client{Timeout: attemptTimeout}), Pause: 500 * time.Millisecond}
	for _, a := range addresses {
		u, err := url.Parse(strings.TrimSpace(a))
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, fmt.Errorf("%q is not a URL such as http://127.0.0.1:4438", a)
		}
		c.addresses = append(c.addresses, u)
	}
	if len(c.addresses) == 0 {
		return nil, errors.New("no admin address is given")
	}
	return c, nil
}

// patient returns a copy of c whose requests have no time limit but that of their context.
func (c *Client) patient() *Client {
	patient, unlimited := *c, *c.http
	patient.http, unlimited.Timeout = &unlimited, 0
	return &patient
}

// Status asks for the state of the cluster.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	err = c.call(ctx, http.MethodGet, nil, &s, "v1", "cluster")
	return s, err
}

// Add adds a joining member. Like all membership changes, it returns the version of the member list
// that records the change.
func (c *Client) Add(ctx context.Context, p membership.Peer) (list uint64, err error) {
	return c.change(ctx, http.MethodPost, memberRequest(p))
}

// Remove lets a member leave.
func (c *Client) Remove(ctx context.Context, id string) (list uint64, err error) {
	return c.change(ctx, http.MethodDelete, nil, id)
}

// Replace puts p in the place of member id.
func (c *Client) Replace(ctx context.Context, id string, p membership.Peer) (list uint64, err error) {
	return c.change(ctx, http.MethodPost, memberRequest(p), id, "replace")
}

// Drain keeps a member from leading.
func (c *Client) Drain(ctx context.Context, id string) (list uint64, err error) {
	return c.change(ctx, http.MethodPost, nil, id, "drain")
}

// Undrain lets a member lead again.
func (c *Client) Undrain(ctx context.Context, id string) (list uint64, err error) {
	return c.change(ctx, http.MethodPost, nil, id, "undrain")
}

// Transfer makes a voter the leader of a group.
func (c *Client) Transfer(ctx context.Context, group uint32, to string) error {
	return c.call(ctx, http.MethodPost, transferRequest{to}, nil, "v1", "cluster", "groups", fmt.Sprint(group), "transfer")
}

// Stop stops the process with the given boot id, on the node at the client's only address.
func (c *Client) Stop(ctx context.Context, boot string) error {
	u := c.addresses[0].JoinPath("v1", "node", "stop")
	u.RawQuery = url.Values{"boot": {boot}}.Encode()
	return c.send(ctx, http.MethodPost, u, nil, nil)
}

func (c *Client) change(ctx context.Context, method string, body any, path ...string) (list uint64, err error) {
	var a accepted
	err = c.call(ctx, method, body, &a, append([]string{"v1", "cluster", "members"}, path...)...)
	return a.MemberList, err
}

// call tries the nodes in turn until one succeeds or answers with a status below 500. If an earlier
// node may have made the change, that can be the reason for a conflict or a missing resource, so
// these are not reported as refusals.
func (c *Client) call(ctx context.Context, method string, body, into any, path ...string) error {
	return c.callWithQuery(ctx, method, "", body, into, path...)
}

func (c *Client) callWithQuery(ctx context.Context, method, query string, body, into any, path ...string) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return c.callEncoded(ctx, method, query, encoded, into, path...)
}

func (c *Client) callEncoded(ctx context.Context, method, query string, encoded []byte, into any, path ...string) error {
	for i := range path {
		path[i] = url.PathEscape(path[i])
	}
	if c.acceptLoss {
		query = strings.Trim(query+"&"+acceptLossQuery+"=true", "&")
	}
	var failed error
	verdict, uncertain := ErrUnreachable, false
	first := int(c.answered.Load())
	for n := range c.addresses {
		i := (first + n) % len(c.addresses)
		to := c.addresses[i].JoinPath(path...)
		to.RawQuery = strings.Trim(to.RawQuery+"&"+query, "&")
		alive, done := c.whileAlive(ctx, c.addresses[i])
		err := c.send(alive, method, to, encoded, into)
		done()
		p := new(Problem)
		if err == nil || errors.As(err, &p) && p.Status < http.StatusInternalServerError {
			c.answered.Store(int32(i))
			if uncertain && (p.Status == http.StatusConflict || p.Status == http.StatusNotFound) {
				return fmt.Errorf("%w: the outcome is unknown (%w), and the repeated request was refused: %v", ErrUnavailable, failed, err)
			}
			return err
		}
		if connecting := new(net.OpError); method != http.MethodGet && (!errors.As(err, &connecting) || connecting.Op != "dial") {
			uncertain = true
		}
		if p.Status != 0 {
			verdict = ErrUnavailable
		}
		if failed == nil {
			failed = err
		} else {
			failed = fmt.Errorf("%w; %w", failed, err)
		}
	}
	return fmt.Errorf("%w: %w", verdict, failed)
}

func (c *Client) send(ctx context.Context, method string, to *url.URL, body []byte, into any) error {
	req, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.secret != "" {
		req.Header.Set("Authorization", "Bearer "+c.secret)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", to, err)
	case resp.StatusCode >= http.StatusMultipleChoices:
		p := newProblem(resp.StatusCode, answer)
		if why := redirect.Explain(resp); why != "" {
			p.Detail += "; " + why
		}
		if p.Code == "unauthenticated" {
			p.Detail = c.explainClosedPort(p.Detail)
		}
		return p
	case !isAnswer(resp.StatusCode, answer, into):
		return fmt.Errorf("%s: status %d with content type %.100q is no answer of the admin API, so the outcome is unknown; a proxy may have sent it",
			to.Redacted(), resp.StatusCode, resp.Header.Get("Content-Type"))
	case into == nil:
		return nil
	}
	if err := json.Unmarshal(answer, into); err != nil {
		return fmt.Errorf("%s: %w", to, err)
	}
	return nil
}

// explainClosedPort rewords a refusal by the access policy. That asks for a token, which this
// client does not take.
func (c *Client) explainClosedPort(detail string) string {
	why := "the access policy closes the admin port, and URSULA_TOKEN is not sent there"
	if c.secret != "" {
		why = "the secret is refused (" + detail + "): it may be that of another cluster, or the node is still starting"
	}
	return why + "; " + errSecret.Error()
}

// isAnswer tells a node's response of status 2xx from one that a proxy has sent in its place. If
// into is nil, a node sends 202 or 204 without a body. Otherwise it sends an array, or an object
// that has a member in common with into.
func isAnswer(status int, body []byte, into any) bool {
	if into == nil {
		return len(body) == 0 && (status == http.StatusAccepted || status == http.StatusNoContent)
	}
	var got, known map[string]json.RawMessage
	if json.Unmarshal(body, &got) != nil {
		return bytes.HasPrefix(body, []byte("[")) // decoding it checks the rest
	}
	if example, err := json.Marshal(into); err != nil || json.Unmarshal(example, &known) != nil {
		return false
	}
	for name := range known {
		if got[name] != nil {
			return true
		}
	}
	return false
}

// maxAnswer is more than the status of a cluster of 65536 groups, in bytes.
const maxAnswer = 32 << 20

func newProblem(status int, body []byte) *Problem {
	p := &Problem{}
	if json.Unmarshal(body, p) != nil || p.Detail == "" {
		p.Detail = fmt.Sprintf("the server answers %d %s", status, http.StatusText(status))
	}
	p.Status = status
	return p
}

// Await polls the status until the goal is reached, and calls report whenever the progress changes.
// It fails only with the cause of ctx. The caller should set a deadline, because a goal may never
// be reached.
func (c *Client) Await(ctx context.Context, g Goal, report func(progress string)) error {
	reported := ""
	for {
		reached, progress := c.checkGoal(ctx, g)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if progress != reported {
			report(progress)
			reported = progress
		}
		if reached {
			return nil
		}
		if err := backoff.Sleep(ctx, c.Pause); err != nil {
			return err
		}
	}
}

func (c *Client) checkGoal(ctx context.Context, g Goal) (reached bool, progress string) {
	s, err := c.Status(ctx)
	if err != nil {
		return false, err.Error() // the error may be transient
	}
	return g(s)
}
