package jwt_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	josejwt "github.com/go-jose/go-jose/v4/jwt"

	"ursula/core/httpapi/access"
	"ursula/infra/credentials/jwt"
)

// provider is an identity provider.
type provider struct {
	*httptest.Server
	down  atomic.Bool
	asked atomic.Int64 // number of requests for keys

	mu   sync.Mutex
	keys jose.JSONWebKeySet
}

func newProvider(t testing.TB) *provider {
	t.Helper()
	p := &provider{}
	p.Server = httptest.NewServer(p)
	t.Cleanup(p.Close)
	return p
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.down.Load():
		http.Error(w, "down", http.StatusBadGateway)
	case r.URL.Path == "/.well-known/openid-configuration":
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": p.URL, "jwks_uri": p.URL + "/keys"})
	default:
		p.asked.Add(1)
		_ = json.NewEncoder(w).Encode(p.keys)
	}
}

// publish replaces the keys of the provider.
func (p *provider) publish(signers ...signer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys.Keys = nil
	for _, s := range signers {
		p.keys.Keys = append(p.keys.Keys, jose.JSONWebKey{Key: s.key.Public(), KeyID: s.id, Algorithm: string(s.algorithm), Use: "sig"})
	}
}

type signer struct {
	key       crypto.Signer
	id        string
	algorithm jose.SignatureAlgorithm
}

func newSigner(t testing.TB, id string, algorithm jose.SignatureAlgorithm) signer {
	t.Helper()
	var key crypto.Signer
	var err error
	switch algorithm {
	case jose.RS256:
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	case jose.ES256:
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	default:
		_, key, err = ed25519.GenerateKey(rand.Reader)
	}
	if err != nil {
		t.Fatal(err)
	}
	return signer{key, id, algorithm}
}

func sign(t testing.TB, algorithm jose.SignatureAlgorithm, key any, id string, claims map[string]any) string {
	t.Helper()
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: jose.JSONWebKey{Key: key, KeyID: id}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, err := josejwt.Signed(s).Claims(claims).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func (s signer) sign(t testing.TB, claims map[string]any) string {
	t.Helper()
	return sign(t, s.algorithm, s.key, s.id, claims)
}

func (p *provider) issuer(changes ...func(*jwt.Options)) *jwt.Issuer {
	o := jwt.Options{
		Issuer:    p.URL,
		Audiences: []string{"streams"},
		Subject:   "sub",
		Groups:    "realm.groups",
		Leeway:    10 * time.Second,
		Log:       slog.New(slog.DiscardHandler),
	}
	for _, change := range changes {
		change(&o)
	}
	return jwt.New(o)
}

// claims returns good claims with changes. A nil value removes a claim.
func (p *provider) claims(now time.Time, changes map[string]any) map[string]any {
	all := map[string]any{
		"iss": p.URL, "aud": []string{"other", "streams"}, "sub": "ann", "exp": now.Add(time.Minute).Unix(),
		"realm": map[string]any{"groups": []string{"staff"}},
	}
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	return all
}

func TestTokens(t *testing.T) {
	p, now := newProvider(t), time.Now()
	rs, es, ed := newSigner(t, "rs", jose.RS256), newSigner(t, "es", jose.ES256), newSigner(t, "ed", jose.EdDSA)
	stranger := newSigner(t, "es", jose.ES256)
	p.publish(rs, es, ed)
	issuer := p.issuer()
	public, err := x509.MarshalPKIXPublicKey(rs.key.Public())
	if err != nil {
		t.Fatal(err)
	}
	with := func(name string, value any) map[string]any { return p.claims(now, map[string]any{name: value}) }
	good := p.claims(now, nil)
	const accepted, notMine = "", "not mine"
	for name, c := range map[string]struct{ token, want string }{
		"RSA":                            {rs.sign(t, good), accepted},
		"ECDSA":                          {es.sign(t, good), accepted},
		"EdDSA":                          {ed.sign(t, good), accepted},
		"without a key id":               {sign(t, es.algorithm, es.key, "", good), accepted},
		"one audience":                   {es.sign(t, with("aud", "streams")), accepted},
		"a clock that is a little ahead": {es.sign(t, with("nbf", now.Add(5*time.Second).Unix())), accepted},
		"another's key with the same id": {stranger.sign(t, good), "no valid signature"},
		"another algorithm of the key":   {sign(t, jose.RS512, rs.key, rs.id, good), "not one of the issuer's"},
		"another key's id":               {sign(t, es.algorithm, es.key, "ed", good), "not one of the issuer's"},
		"the public key as a secret":     {sign(t, jose.HS256, public, rs.id, good), notMine},
		"changed after signing":          {tamper(es.sign(t, good)), "no valid signature"},
		"expired":                        {es.sign(t, with("exp", now.Add(-time.Minute).Unix())), "expired"},
		"not yet valid":                  {es.sign(t, with("nbf", now.Add(time.Minute).Unix())), "not valid yet"},
		"without an end":                 {es.sign(t, with("exp", nil)), "lacks the claim exp"},
		"without a subject":              {es.sign(t, with("sub", nil)), `needs one subject: its claim "sub" has 0 values`},
		"an empty subject":               {es.sign(t, with("sub", "")), `"sub" is empty`},
		"another issuer":                 {es.sign(t, with("iss", "https://evil.example")), "another issuer"},
		"no issuer":                      {es.sign(t, with("iss", nil)), "another issuer"},
		"another audience":               {es.sign(t, with("aud", "billing")), "another audience"},
		"no audience":                    {es.sign(t, with("aud", nil)), "another audience"},
		"no signature":                   {"eyJhbGciOiJub25lIn0.e30.", notMine},
		"no token":                       {"abc", notMine},
	} {
		who, err := issuer.Verify(c.token, now)
		got := accepted
		switch {
		case err != nil:
			got = err.Error()
		case who == nil:
			got = notMine
		case who.Subject != "ann" || len(who.Groups) != 1 || who.Groups[0] != "staff":
			t.Errorf("%s: %+v", name, who)
		}
		if !strings.Contains(got, c.want) || c.want == accepted && got != accepted {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// tamper changes a claim and keeps the signature.
func tamper(token string) string {
	parts := strings.Split(token, ".")
	parts[1] = "eyJzdWIiOiJyb290In0"
	return strings.Join(parts, ".")
}

func TestAnIssuerThatStopsLocksOutNoKnownKey(t *testing.T) {
	p, now := newProvider(t), time.Now()
	old, fresh := newSigner(t, "old", jose.ES256), newSigner(t, "new", jose.ES256)
	p.publish(old)
	changes := make(chan struct{}, 8)
	issuer := p.issuer(func(o *jwt.Options) { o.Changed = func() { changes <- struct{}{} } })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go issuer.Watch(ctx)
	<-changes
	p.down.Store(true)
	p.publish(fresh, old)
	if who, err := issuer.Verify(old.sign(t, p.claims(now, nil)), now); err != nil || who.Subject != "ann" {
		t.Errorf("a known key, while the issuer is down: %+v, %v", who, err)
	}
	token := fresh.sign(t, p.claims(now, nil))
	if _, err := issuer.Verify(token, now); !errors.Is(err, access.ErrUnverifiable) {
		t.Errorf("a new key, while the issuer is down: %v", err)
	}
	p.down.Store(false)
	if who, err := issuer.Verify(token, now); err != nil || who.Subject != "ann" {
		t.Errorf("a new key, when the issuer is back: %+v, %v", who, err)
	}
}

// directory is a jwt.Directory with one file.
type directory struct {
	content []byte
	saved   chan struct{}
}

func (d *directory) Load(string) ([]byte, error) { return d.content, nil }

func (d *directory) Save(_ string, content []byte) error {
	d.content = content
	close(d.saved)
	return nil
}

func TestKeysOutlastARestart(t *testing.T) {
	p, now := newProvider(t), time.Now()
	key := newSigner(t, "k", jose.ES256)
	p.publish(key)
	d, first := &directory{saved: make(chan struct{})}, p.issuer()
	if err := first.Keep(d); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go first.Watch(ctx)
	<-d.saved
	p.down.Store(true)
	token := key.sign(t, p.claims(now, nil))
	second, other := p.issuer(), p.issuer(func(o *jwt.Options) { o.Issuer += "/other" })
	if err := errors.Join(second.Keep(d), other.Keep(d)); err != nil {
		t.Fatal(err)
	}
	if who, err := second.Verify(token, now); err != nil || who.Subject != "ann" {
		t.Errorf("after a restart without the issuer: %+v, %v", who, err)
	}
	if _, err := other.Verify(token, now); !errors.Is(err, access.ErrUnverifiable) {
		t.Errorf("another issuer uses the keys: %v", err)
	}
}

func TestUnknownKeysAskTheIssuerRarely(t *testing.T) {
	p, now := newProvider(t), time.Now()
	p.publish(newSigner(t, "known", jose.ES256))
	issuer, invented := p.issuer(), newSigner(t, "invented", jose.EdDSA)
	token := invented.sign(t, p.claims(now, nil))
	var requests sync.WaitGroup
	for range 200 {
		requests.Go(func() {
			if who, err := issuer.Verify(token, now); who != nil || err == nil {
				t.Errorf("%+v, %v", who, err)
			}
		})
	}
	requests.Wait()
	if asked := p.asked.Load(); asked < 1 || asked > 5 {
		t.Errorf("200 requests have asked the issuer %d times", asked)
	}
}

func TestAnIssuerWithAnotherNameIsRefused(t *testing.T) {
	p, now := newProvider(t), time.Now()
	key := newSigner(t, "k", jose.ES256)
	p.publish(key)
	issuer := p.issuer(func(o *jwt.Options) { o.Issuer += "/" })
	if _, err := issuer.Verify(key.sign(t, p.claims(now, nil)), now); !errors.Is(err, access.ErrUnverifiable) {
		t.Errorf("the keys of another issuer are used: %v", err)
	}
}

// FuzzTokens looks for a token that is accepted and that the issuer has not signed.
func FuzzTokens(f *testing.F) {
	p, now := newProvider(f), time.Now()
	rs, es := newSigner(f, "rs", jose.RS256), newSigner(f, "es", jose.ES256)
	p.publish(rs, es)
	issuer, good := p.issuer(), p.claims(now, nil)
	for _, token := range []string{rs.sign(f, good), es.sign(f, good), tamper(es.sign(f, good)), "eyJhbGciOiJub25lIn0.e30.", "..", ""} {
		f.Add(token)
	}
	f.Fuzz(func(t *testing.T, token string) {
		if who, err := issuer.Verify(token, now); who != nil && (err != nil || who.Subject != "ann" || len(who.Groups) != 1) {
			t.Errorf("%q is %+v, %v", token, who, err)
		}
	})
}

func TestANewKeyWithTheSameIDOrNoneIsFetched(t *testing.T) {
	for _, id := range []string{"same", ""} {
		p, now := newProvider(t), time.Now()
		issuer, old := p.issuer(), newSigner(t, id, jose.ES256)
		for i, key := range []signer{old, newSigner(t, id, jose.ES256)} {
			p.publish(key)
			if who, err := issuer.Verify(key.sign(t, p.claims(now, nil)), now); who == nil {
				t.Errorf("key %d with the id %q: %v", i, id, err)
			}
		}
		const attempts = 50
		for range attempts {
			if _, err := issuer.Verify(old.sign(t, p.claims(now, nil)), now); err == nil || !strings.Contains(err.Error(), "no valid signature") {
				t.Fatalf("the replaced key with the id %q: %v", id, err)
			}
		}
		if fetches := p.asked.Load(); fetches >= attempts {
			t.Errorf("wrong signatures caused %d fetches", fetches)
		}
	}
}
