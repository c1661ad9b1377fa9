package admin

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"ursula/core/cold/repair"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

// Repair returns the cluster as a repair uses it. Its requests have no time limit but that of their
// context, and go to the next node if one hangs.
func (c *Client) Repair() repair.Cluster {
	client := c.patient()
	client.probes = true
	return repairClient{client: client}
}

// memberIdle is how long an unused connection to a member stays open.
const memberIdle = 5 * time.Second

// RepairMembers returns a function that gives the client of another member's NewRepairMember.
func RepairMembers(dial func(ctx context.Context, member string) (net.Conn, error), secret func() string) func(member string) RepairMember {
	shared := &http.Client{Transport: &http.Transport{
		IdleConnTimeout: memberIdle,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			host, _, _ := net.SplitHostPort(address)
			member, err := hex.DecodeString(host)
			if err != nil {
				return nil, err
			}
			return dial(ctx, string(member))
		},
	}}
	return func(member string) RepairMember {
		// An id need not be a host name.
		address := &url.URL{Scheme: "http", Host: hex.EncodeToString([]byte(member)), Path: "/"}
		return repairClient{&Client{addresses: []*url.URL{address}, secret: secret(), http: shared, answered: new(atomic.Int32)}, member}
	}
}

// repairClient implements RepairMember over HTTP. An admin port serves only the methods of
// repair.Cluster.
type repairClient struct {
	client *Client
	member string // "" for admin ports
}

func (c repairClient) step(ctx context.Context, name string, request, answer any) error {
	encoded, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.send(ctx, name, nil, encoded, answer)
}

// send restores the errors of package repair from their problems.
func (c repairClient) send(ctx context.Context, name string, query url.Values, body []byte, answer any) error {
	err := c.client.callEncoded(ctx, http.MethodPost, query.Encode(), body, answer, "v1", "repair", name)
	p, failed := new(Problem), new(url.Error)
	switch {
	case c.member != "" && errors.As(err, &failed): // its URL is made up
		return fmt.Errorf("member %s: %w", c.member, failed.Err)
	case !errors.As(err, &p):
		return err
	case p.Code == codeArchived:
		return fmt.Errorf("%w: %w", objstore.ErrArchived, err)
	case p.Code == codeDenied:
		return fmt.Errorf("%w: %w", objstore.ErrRefused, err)
	case errors.Is(err, ErrUnavailable):
		return err
	case p.Code == codeNoObject:
		return causedProblem{p, objstore.ErrNotFound}
	case p.Status == http.StatusNotFound:
		return repair.ErrUnsupported
	case p.Code == codeRefused, WrongSecret(err), p.Status == http.StatusRequestEntityTooLarge:
		return causedProblem{p, repair.ErrRefused}
	}
	return err
}

// causedProblem is a problem that also matches the error from which the server made it.
type causedProblem struct {
	*Problem
	cause error
}

// Unwrap returns the problem and its cause.
func (p causedProblem) Unwrap() []error { return []error{p.Problem, p.cause} }

// Describe implements repair.Cluster.
func (c repairClient) Describe(ctx context.Context) (d repair.Description, err error) {
	err = c.step(ctx, "describe", nil, &d)
	return d, err
}

// Check implements repair.Cluster.
func (c repairClient) Check(ctx context.Context, q repair.Check) ([]repair.Checked, error) {
	var answer checkedMembers
	err := c.step(ctx, "check", q, &answer)
	return answer.Members, err
}

// Reclaim implements repair.Cluster.
func (c repairClient) Reclaim(ctx context.Context) error { return c.step(ctx, "reclaim", nil, nil) }

// Finish implements repair.Cluster.
func (c repairClient) Finish(ctx context.Context) error { return c.step(ctx, "finish", nil, nil) }

// Objects implements repair.Cluster.
func (c repairClient) Objects(ctx context.Context, q repair.Query) (page repair.ObjectPage, err error) {
	err = c.step(ctx, "objects", q, &page)
	return page, err
}

// Ranges implements repair.Cluster.
func (c repairClient) Ranges(ctx context.Context, q repair.Query) (page repair.RangePage, err error) {
	err = c.step(ctx, "ranges", q, &page)
	return page, err
}

// Read implements repair.Cluster.
func (c repairClient) Read(ctx context.Context, r repair.Read) (part repair.Part, err error) {
	err = c.step(ctx, "read", r, &part)
	return part, err
}

// List implements repair.Cluster.
func (c repairClient) List(ctx context.Context, l repair.Listing) (page repair.ListingPage, err error) {
	err = c.step(ctx, "list", l, &page)
	return page, err
}

// ReadStream implements repair.Cluster.
func (c repairClient) ReadStream(ctx context.Context, s *search.Stream, from, to uint64) ([]byte, error) {
	var answer streamBytes
	err := c.step(ctx, "read-stream", repair.StreamRead{Group: s.Group, Name: s.Name, ID: s.ID, From: from, To: to}, &answer)
	return answer.Data, err
}

// Put implements repair.Cluster.
func (c repairClient) Put(ctx context.Context, group uint32, key string, content []byte) (repair.Outcome, error) {
	var answer outcomes
	err := c.send(ctx, "put", url.Values{"group": {fmt.Sprint(group)}, "key": {key}}, content, &answer)
	if err := answer.check(1, err); err != nil {
		return "", err
	}
	return answer.Outcomes[0], nil
}

// Salvage implements repair.Cluster.
func (c repairClient) Salvage(ctx context.Context, group uint32, key string) (int64, error) {
	var answer salvaged
	err := c.step(ctx, "salvage", keyRequest{group, key}, &answer)
	return answer.Bytes, err
}

// Replace implements repair.Cluster.
func (c repairClient) Replace(ctx context.Context, group uint32, with []repair.Replacement) ([]repair.Outcome, error) {
	var answer outcomes
	err := c.step(ctx, "replace", replaceRequest{group, with}, &answer)
	return answer.Outcomes, answer.check(len(with), err)
}

// check returns the error of a request, or one for an answer with another number of outcomes.
func (o *outcomes) check(want int, err error) error {
	if err == nil && len(o.Outcomes) != want {
		return fmt.Errorf("the answer has %d outcomes instead of %d", len(o.Outcomes), want)
	}
	return err
}

// Renew implements RepairMember.
func (c repairClient) Renew(ctx context.Context, group uint32) error {
	return c.step(ctx, "renew", keyRequest{Group: group}, nil)
}

// Recheck implements RepairMember.
func (c repairClient) Recheck(ctx context.Context, key string) error {
	return c.step(ctx, "recheck", keyRequest{Key: key}, nil)
}
