// Package accesspolicy builds the access policy of nodes, edges and the Lambda from their settings,
// and reloads its files and keys.
//
// The package does not know the rules, or any kind of credential.
package accesspolicy

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/guard"
	"ursula/core/httpapi/access/policy"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/infra/credentials/jwt"
)

// Options configure a Policy. All but IsPublic are required.
type Options struct {
	Access      config.Access
	AdminSecret func() string            // "" while there is none
	IsPublic    func(bucket string) bool // see guard.Options
	Now         func() time.Time         // clock for the expiry of credentials
	Log         *slog.Logger
}

// Policy authenticates and authorizes clients, with files and keys that may change.
type Policy struct {
	Guard *guard.Guard // nil without authentication: everybody may do everything

	log    *slog.Logger
	issuer *jwt.Issuer     // nil without one
	files  map[string]file // by setting

	urlKeys func() signedurl.Keys // nil without url-key
}

// file is a reload.Files of any content.
type file interface {
	Watch(ctx context.Context)
	Poll()
	Unusable() bool
}

// Open reads the files.
func Open(o Options) (*Policy, error) {
	p := &Policy{log: o.Log, files: map[string]file{}}
	if o.Access.Auth == config.AuthNone {
		return p, nil
	}
	g := guard.Options{Rules: policy.Default, AdminSecret: o.AdminSecret, IsPublic: o.IsPublic, Now: o.Now, Log: o.Log}
	var err error
	if o.Access.Policy != "" {
		parse := func(text []byte) (*policy.Rules, error) { return p.parseRules(&o.Access, text) }
		if g.Rules, err = open(p, "policy", o.Access.Policy, parse); err != nil {
			return nil, err
		}
	}
	if g.Authenticators, err = p.authenticators(&o.Access); err != nil {
		return nil, err
	}
	p.Guard = guard.New(g)
	return p, nil
}

// Follow reloads the files and keys until ctx ends. d, which may be nil, caches the issuer's keys
// for the next start.
func (p *Policy) Follow(ctx context.Context, d jwt.Directory) {
	for _, files := range p.files {
		go files.Watch(ctx)
	}
	if p.issuer == nil {
		return
	}
	if d != nil {
		if err := p.issuer.Keep(d); err != nil {
			p.log.Warn("the issuer's keys of the last start cannot be used", "error", err)
		}
	}
	go p.issuer.Watch(ctx)
}

// Poll reloads changed files now, and the issuer's keys if they are due. It is for programs that
// are suspended between requests.
func (p *Policy) Poll() {
	for _, f := range p.files {
		f.Poll()
	}
	if p.issuer != nil {
		p.issuer.Poll()
	}
}

// Unusable returns the settings with whose present files a server could not start, in any order. It
// does not block.
func (p *Policy) Unusable() (settings []string) {
	for setting, f := range p.files {
		if f.Unusable() || setting == "url-key" && len(p.urlKeys()) == 0 {
			settings = append(settings, setting)
		}
	}
	return settings
}

// Issuer returns the identity provider, or nil without one.
func (p *Policy) Issuer() *jwt.Issuer { return p.issuer }

// parseRules reads a policy file, and logs its warnings.
func (p *Policy) parseRules(c *config.Access, text []byte) (*policy.Rules, error) {
	rules, err := c.ParsePolicy(text)
	if err == nil {
		for _, warning := range rules.Warnings() {
			p.log.Warn("a rule of the policy file may not do what was meant", "rule", warning)
		}
	}
	return rules, err
}

// parseTokens reads a token file, and logs its warnings.
func (p *Policy) parseTokens(text []byte) (*tokenfile.Tokens, error) {
	tokens, err := tokenfile.Parse(text)
	if err == nil {
		for _, warning := range tokens.Warnings() {
			p.log.Warn("an entry of the token file may not do what was meant", "entry", warning)
		}
	}
	return tokens, err
}

// parseURLKeys reads the secrets of signed URLs. A file without any is a mistake at the start.
// Later it means that the last one is revoked, which must not stay in force.
func (p *Policy) parseURLKeys(text []byte) (signedurl.Keys, error) {
	keys, err := signedurl.ParseKeys(text)
	if running := p.Guard != nil; running && errors.Is(err, signedurl.ErrNoSecret) {
		p.log.Warn("url-key has no secret: all signed URLs are refused, and the server needs a secret to start again")
		return nil, nil
	}
	return keys, err
}

// authenticators returns one for each kind of credential that the configuration names.
func (p *Policy) authenticators(c *config.Access) (all []guard.Authenticator, err error) {
	if c.Tokens != "" {
		tokens, err := open(p, "auth-tokens", c.Tokens, p.parseTokens)
		if err != nil {
			return nil, err
		}
		all = append(all, func(token string, _ time.Time) (*policy.Principal, error) { return tokens().Find(token), nil })
	}
	if c.URLKey != "" {
		keys, err := open(p, "url-key", c.URLKey, p.parseURLKeys)
		if err != nil {
			return nil, err
		}
		p.urlKeys = keys
		all = append(all, func(token string, now time.Time) (*policy.Principal, error) { return keys().Verify(token, now) })
	}
	if c.Auth == config.AuthJWT {
		p.issuer = jwt.New(jwt.Options{
			Issuer:        c.Issuer,
			KeysURL:       c.KeysURL,
			Refresh:       c.KeysRefresh,
			Leeway:        c.ClockLeeway(),
			Audiences:     c.Audiences(),
			AudienceClaim: c.AudienceClaim,
			Subject:       c.Subject,
			Groups:        c.Groups,
			Changed:       func() { p.Guard.Reset() },
			Log:           p.log,
		})
		all = append(all, p.issuer.Verify)
	}
	return append(all, unknown(c)), nil
}
