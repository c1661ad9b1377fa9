package jwt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ursula/core/httpapi/access/claims"
)

const (
	fetchTimeout = 10 * time.Second // of discovery, and of the keys
	maxDocument  = 1 << 20          // bytes of the discovery document, and of the key set
)

// source fetches the keys of an issuer.
type source struct {
	issuer  string
	keysURL string // empty: found by discovery
	client  *http.Client
}

// fetchError says why a fetch failed. Clients are told only the reason, because the rest may name
// internal addresses.
type fetchError struct {
	reason  string
	address string // without user and query, which may be secret
	cause   error  // may be nil
}

func (e *fetchError) Error() string {
	if e.cause == nil {
		return fmt.Sprintf("%s: %s", e.address, e.reason)
	}
	return fmt.Sprintf("%s: %s: %v", e.address, e.reason, e.cause)
}

func failure(address string, cause error, format string, args ...any) *fetchError {
	if wrapped, ok := errors.AsType[*url.Error](cause); ok { // it repeats the whole address
		cause = wrapped.Err
	}
	e := &fetchError{reason: fmt.Sprintf(format, args...), cause: cause}
	if u, err := url.Parse(address); err == nil {
		e.address = (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
	}
	return e
}

// fetch returns the issuer's keys. A set without usable keys is no failure: the issuer may
// withdraw all of them.
func (s *source) fetch(ctx context.Context) (*published, *fetchError) {
	address, failed := s.locate(ctx)
	if failed != nil {
		return nil, failed
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if failed := s.get(ctx, "the key set", address, &set); failed != nil {
		return nil, failed
	}
	if set.Keys == nil {
		return nil, failure(address, nil, "the key set has no member keys")
	}
	return parseKeys(set.Keys), nil
}

// locate returns the address of the keys.
func (s *source) locate(ctx context.Context) (string, *fetchError) {
	if s.keysURL != "" {
		return s.keysURL, nil
	}
	address := strings.TrimSuffix(s.issuer, "/") + "/.well-known/openid-configuration"
	var document struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if failed := s.get(ctx, "the discovery document", address, &document); failed != nil {
		return "", failed
	}
	switch {
	case document.Issuer != s.issuer:
		return "", failure(address, nil, "the discovery document names the issuer %s, but auth-issuer is %s",
			claims.Quote(document.Issuer), claims.Quote(s.issuer))
	case document.Keys == "":
		return "", failure(address, nil, "the discovery document has no jwks_uri")
	}
	return document.Keys, nil
}

// get decodes the JSON document at an address. Errors call it what.
func (s *source) get(ctx context.Context, what, address string, into any) *fetchError {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return failure(address, err, "%s has an invalid URL", what)
	}
	response, err := s.client.Do(request)
	if err != nil {
		return failure(address, err, "%s cannot be reached", what)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return failure(address, nil, "the request for %s got status %d", what, response.StatusCode)
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxDocument)).Decode(into); err != nil {
		return failure(address, err, "%s is not the expected JSON of at most %d bytes", what, maxDocument)
	}
	return nil
}
