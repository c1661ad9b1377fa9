package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// creator creates streams and forks.
type creator struct {
	auth      authorizer
	writer    store.Writer
	present   store.Reader
	settings  configured.Writes
	bodies    *bodyPool
	public    publicURL
	errs      errorWriter
	misplaced *misplacedWarner
}

// create serves PUT.
func (h *creator) create(w http.ResponseWriter, r *http.Request, t target) error {
	h.misplaced.check(w.Header(), t)
	c, err := createHeaders(r, t)
	if err == nil && c.Fork != nil {
		err = h.authorizeSource(r, c)
	}
	if err != nil {
		return err
	}
	absent, err := ifNoneMatch(r.Header)
	if err != nil {
		return err
	}
	b := h.bodies.newBody(t.client)
	if err = b.read(r, h.bodies.maxBody); err == nil {
		err = h.createBody(c, b, r)
	}
	if err == nil && c.Producer.ID != "" && len(c.Data) == 0 {
		err = errProducerWithoutData
	}
	if err != nil {
		b.release(true)
		return err
	}
	initial := stream.CountRecords(c.Data)
	result, err := h.writer.Create(r.Context(), c)
	b.release(err == nil)
	if result, err = h.checkAbsent(r, t.name, absent, result, err); err != nil {
		h.errs.fail(w, r, h.explainConflict(r, t.name, err), result)
		return nil
	}
	setRecords(w.Header(), createdRecords(&result, initial))
	h.created(w, r, t, &result)
	return nil
}

// errProducerWithoutData keeps a PUT from using up sequence number 0 without data. The producer's
// first append would be dropped as a duplicate.
var errProducerWithoutData = fmt.Errorf("%w: a PUT with producer headers needs a first message", errHeader)

// pinnedNameError is stream.ErrExists for the name of a deleted stream that forks still read.
type pinnedNameError struct{}

func (pinnedNameError) Error() string {
	return "the name belongs to a deleted stream, and is free once no fork reads from that"
}

// Unwrap returns stream.ErrExists.
func (pinnedNameError) Unwrap() error { return stream.ErrExists }

// explainConflict returns the error of a failed creation. The state machine has one error for a
// stream with another configuration and for a deleted one, so explainConflict looks the name up.
func (h *creator) explainConflict(r *http.Request, name stream.Name, err error) error {
	if errors.Is(err, stream.ErrExists) {
		if _, failed := h.present.Head(r.Context(), name); errors.Is(failed, stream.ErrGone) {
			return pinnedNameError{}
		}
	}
	return err
}

// authorizeSource returns nil if the client may fork the source. A fork pins a source in its own
// bucket, and copies any other.
func (h *creator) authorizeSource(r *http.Request, c *stream.Command) error {
	grant, err := ask(h.auth.policy, r, access.Read, string(c.Fork.Source))
	if err != nil {
		return err
	}
	grant.End()
	if grant.NoPin && !c.Fork.Foreign(c.Name) {
		return fmt.Errorf("%w: the policy lets this client read the source, but not pin it, which needs append or delete on the source, or a rule with pin = true; a fork in another bucket gets a copy", access.ErrDenied)
	}
	return nil
}

func (h *creator) created(w http.ResponseWriter, r *http.Request, t target, result *stream.Result) {
	head := w.Header()
	setContentType(head, result.Info.ContentType)
	setExpiry(head, result.Info.Expiry)
	setOffset(head, result.Next)
	setETag(head, resultTag(result))
	setIdentity(head, result.Info)
	if result.Closed {
		head[hStreamClosed] = yes
	}
	if result.Producer.ID != "" {
		setProducer(head, result.Producer)
	}
	status := http.StatusOK
	if result.Created {
		setLocation(head, r, h.public.base(r), t)
		status = http.StatusCreated
	}
	w.WriteHeader(status)
}

func createHeaders(r *http.Request, t target) (c *stream.Command, err error) {
	c = &stream.Command{Op: stream.OpCreate, Name: t.name, Close: wantsClosed(r.Header)}
	if c.ContentType, err = parseContentType(r.Header); err != nil {
		return nil, err
	}
	if c.Expiry, err = parseExpiry(r.Header); err != nil {
		return nil, err
	}
	if c.Fork, err = parseFork(r.Header, t); err != nil {
		return nil, err
	}
	if c.Identity, err = parseIdentity(r.Header, hIdentity); err != nil {
		return nil, err
	}
	if err = createProducer(c, r.Header); err != nil {
		return nil, err
	}
	if attributes, found := header(r.Header, hStreamAttributes); found {
		if c.Attributes, err = parseAttributes([]byte(attributes)); err != nil {
			return nil, err
		}
	}
	switch {
	case c.Fork != nil:
		c.Fork.Inherits = c.Expiry == stream.Forever()
	case c.ContentType == "":
		c.ContentType = stream.DefaultContentType
	}
	return c, nil
}

// createProducer sets the producer of the stream's initial data, if the request has one.
func createProducer(c *stream.Command, head http.Header) (err error) {
	c.Producer, c.SeqSpan, err = parseProducerRange(head)
	switch {
	case err != nil, c.Producer.ID == "":
		return err
	case c.Fork != nil:
		return fmt.Errorf("%w: producer headers are not supported on a fork: create it, then append", errHeader)
	case c.Producer.Seq != c.SeqSpan:
		return fmt.Errorf("%w: on a PUT, a producer begins at sequence number 0, not %d", errHeader, c.Producer.Seq-c.SeqSpan)
	}
	return nil
}

// createBody sets c.Data to the stream's initial data from the request body. JSON is stored
// differently from other data, so createBody must know the content type. If a request that creates
// a fork omits the type, createBody uses that of the fork's source.
func (h *creator) createBody(c *stream.Command, b *body, r *http.Request) error {
	if len(b.data) == 0 {
		return nil
	}
	if c.ContentType == "" {
		source, err := h.present.Head(r.Context(), c.Fork.Source)
		// If the fork exists, a retry must succeed even without the source.
		if err != nil && !h.nameTaken(r, c.Name) {
			return forkSourceError(err)
		}
		c.ContentType = source.ContentType
	}
	return forkSourceError(b.store(r.Context(), &h.settings, c))
}

// nameTaken reports whether the name belongs to a stream, or to a fork whose creation has not
// finished.
func (h *creator) nameTaken(r *http.Request, name stream.Name) bool {
	_, err := h.present.Head(r.Context(), name)
	return err == nil || errors.Is(err, stream.ErrIncompleteFork)
}

// maxTTL is the longest TTL, in seconds. It is chosen so that JavaScript can represent any TTL
// exactly, even after converting it to milliseconds (see maxInteger).
const maxTTL = maxInteger / 1000

// parseExpiry parses Stream-TTL or Stream-Expires-At, and refuses both together.
func parseExpiry(head http.Header) (stream.Expiry, error) {
	expiry := stream.Forever()
	ttl, hasTTL := header(head, hStreamTTL)
	expires, hasExpires := header(head, hStreamExpiresAt)
	switch {
	case hasTTL && hasExpires:
		return expiry, fmt.Errorf("%w: Stream-TTL and Stream-Expires-At exclude each other", errHeader)
	case hasTTL:
		seconds, ok := parseInteger(ttl, maxTTL)
		if !ok {
			return expiry, fmt.Errorf("%w: Stream-TTL %.40q", errHeader, ttl)
		}
		expiry.TTL = int64(seconds)
	case hasExpires:
		at, err := time.Parse(time.RFC3339, strings.ToUpper(expires))
		if err != nil {
			return expiry, fmt.Errorf("%w: Stream-Expires-At %.40q", errHeader, expires)
		}
		expiry.ExpiresAt = max(at.UnixMilli(), 1) // 0 would mean that the stream never expires
	}
	return expiry, nil
}

// parseFork parses the fork headers of a request that creates the stream t. It returns nil if the
// request does not create a fork.
func parseFork(head http.Header, t target) (*stream.Fork, error) {
	from, isFork := header(head, hForkedFrom)
	offset, hasOffset := header(head, hForkOffset)
	sub, hasSub := header(head, hForkSubOffset)
	if !isFork {
		if hasOffset || hasSub {
			return nil, fmt.Errorf("%w: fork offsets need Stream-Forked-From", errHeader)
		}
		return nil, nil
	}
	fork := &stream.Fork{Requested: stream.Offset{Position: stream.CurrentTail}}
	var err error
	if fork.Source, err = parseSource(from, t); err != nil {
		return nil, err
	}
	if hasOffset {
		if fork.Requested, err = stream.ParseOffset(offset); err != nil {
			return nil, err
		}
	}
	var ok bool
	if fork.Sub, ok = parseInteger(sub, maxInteger); hasSub && !ok {
		return nil, fmt.Errorf("%w: Stream-Fork-Sub-Offset %.40q", errHeader, sub)
	}
	if fork.Sub > 0 && !hasOffset {
		return nil, fmt.Errorf("%w: Stream-Fork-Sub-Offset needs Stream-Fork-Offset", errHeader)
	}
	return fork, nil
}

// parseSource returns the name of a fork's source, given the value of the Stream-Forked-From
// header. A value that begins with "/" is the source's URL path. Any other value is relative to the
// fork's bucket. Both forms are percent-decoded like a request URL.
func parseSource(from string, fork target) (stream.Name, error) {
	whole := from
	if !strings.HasPrefix(from, "/") {
		whole = cmp.Or(fork.root, "/"+fork.bucket+"/") + from
	}
	path, err := url.PathUnescape(whole)
	if err != nil {
		return "", fmt.Errorf("%w: Stream-Forked-From %.80q", errHeader, from)
	}
	t, err := parseTarget(&url.URL{Path: path, RawPath: whole})
	if err != nil {
		return "", fmt.Errorf("%w: Stream-Forked-From: %v", errHeader, err)
	}
	if t.name == "" || t.part != "" {
		return "", fmt.Errorf("%w: Stream-Forked-From %.80q is not the path of a stream", errHeader, from)
	}
	return t.name, nil
}

// forkSourceError converts an error from reading a fork's source into the error for the request
// that creates the fork. A soft-deleted source becomes a conflict (409). Status 410 would wrongly
// say that the fork itself is gone.
func forkSourceError(err error) error {
	if errors.Is(err, stream.ErrGone) {
		return stream.ErrForkConflict
	}
	return err
}

// checkAbsent evaluates the If-None-Match header of a request that creates a stream. It is called
// after the create command has run, with that command's result and error. It returns them unchanged
// unless the condition fails.
//
// Checking this late is safe. The condition can fail only if the stream already existed, and then
// the command has changed nothing.
func (h *creator) checkAbsent(r *http.Request, name stream.Name, tags []string, result stream.Result, err error) (stream.Result, error) {
	if tags == nil || result.Created {
		return result, err
	}
	info := result.Info
	if errors.Is(err, stream.ErrExists) {
		existing, failed := h.present.Head(r.Context(), name)
		if failed != nil { // for example, the name belongs to a soft-deleted stream
			return result, err
		}
		info = &existing
	} else if err != nil {
		return result, err
	}
	if unmet := (&stream.Condition{NoneMatch: tags}).Check(info.Version().Tag()); unmet != nil {
		return stream.Result{Next: info.At(info.Tail), Closed: info.Closed, Info: info}, unmet
	}
	return result, err
}
