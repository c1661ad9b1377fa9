package client

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Permission is what a signed URL grants.
type Permission struct {
	Bucket  string        // empty is BuiltIn
	Name    string        // stream name, without percent-encoding
	Prefix  bool          // Name has the first whole segments of many streams' names
	May     []string      // read, append, create, delete; empty is read
	For     time.Duration // how long the URL is valid
	Subject string        // the URL's holder, for the server's log and limits; may be empty
}

// SignToken returns the token of a signed URL. secret is a line of the server's --url-key file.
func SignToken(secret []byte, p Permission) (string, error) {
	if p.Name == "" || p.For <= 0 {
		return "", errors.New("sign: a name and a positive duration are required")
	}
	claims := map[string]any{"may": p.May, "exp": time.Now().Add(p.For).Unix()}
	if len(p.May) == 0 {
		claims["may"] = []string{"read"}
	}
	if p.Subject != "" {
		claims["sub"] = p.Subject
	}
	name := "stream"
	if p.Bucket != "" && p.Bucket != BuiltIn {
		claims["bucket"], name = p.Bucket, "path"
	}
	if p.Prefix {
		name = "prefix"
	}
	claims[name] = p.Name
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: secret}, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		return "", fmt.Errorf("sign: %w", err)
	}
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	if err != nil {
		return "", fmt.Errorf("sign, with a secret of %d bytes: %w", len(secret), err)
	}
	return token, nil
}

// SignURL returns a signed URL on the server at rawURL: that of the stream, or for a prefix one
// that follows the streams below it with SSE.
func SignURL(rawURL string, secret []byte, p Permission) (string, error) {
	token, err := SignToken(secret, p)
	if err != nil {
		return "", err
	}
	_, listing := bucketURLs(rawURL, p.Bucket)
	if p.Prefix {
		below := strings.TrimSuffix(p.Name, "/") + "/"
		return listing + "?" + url.Values{"live": {"sse"}, "prefix": {below}, "token": {token}}.Encode(), nil
	}
	return streamURL(rawURL, p.Bucket, p.Name) + "?token=" + token, nil
}

// credential is the token that the streams of one client share.
type credential struct {
	renew func(context.Context) (string, error) // may be nil

	renewing chan struct{} // holds a value during a call of renew
	mu       sync.Mutex
	token    string
}

func (c *credential) current() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.token
}

// replace renews a token that is missing or refused, unless another request has done that already.
func (c *credential) replace(ctx context.Context, refused string) error {
	select {
	case c.renewing <- struct{}{}:
		defer func() { <-c.renewing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.current() != refused {
		return nil
	}
	token, err := c.renew(ctx)
	if err != nil {
		return err
	}
	token = strings.TrimSpace(token)
	if u, err := url.Parse(token); err == nil && strings.Contains(token, "://") {
		token = u.Query().Get("token")
	}
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		// No request could be sent with it, so no 401 would replace it.
		return errors.New("it is neither a token nor a signed URL")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.token = token
	return nil
}
