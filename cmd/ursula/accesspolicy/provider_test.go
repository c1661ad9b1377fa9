package accesspolicy_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/spf13/pflag"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
)

// now is the time of the servers in these tests: 2027-01-15T08:00:00Z.
const now = 1_800_000_000

// provider serves JSON documents on loopback, in place of the hosts of identity providers.
type provider struct {
	*httptest.Server
	documents sync.Map // by path
}

func newProvider(t *testing.T) *provider {
	p := &provider{}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if document, found := p.documents.Load(r.URL.Path); found {
			_ = json.NewEncoder(w).Encode(document)
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(p.Close)
	return p
}

// local returns the URL that stands for an https URL.
func (p *provider) local(url string) string { return p.URL + "/" + strings.TrimPrefix(url, "https://") }

func (p *provider) serve(url string, document any) {
	p.documents.Store("/"+strings.TrimPrefix(url, "https://"), document)
}

func (p *provider) serveDiscovery(issuer, keys string) {
	p.serve(strings.TrimSuffix(issuer, "/")+"/.well-known/openid-configuration", object{"issuer": p.local(issuer), "jwks_uri": p.local(keys)})
}

type object = map[string]any

// with returns a changed copy of an object. A nil value removes a member.
func with(base, changes object) object {
	all := maps.Clone(base)
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	return all
}

type signingKey struct {
	id        string
	algorithm jose.SignatureAlgorithm
	private   any
}

func newKey(t *testing.T, id string) signingKey {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return signingKey{id, jose.ES256, private}
}

func (k signingKey) jwk(t *testing.T) (members object) {
	t.Helper()
	text, err := json.Marshal(jose.JSONWebKey{Key: k.private.(crypto.Signer).Public(), KeyID: k.id, Algorithm: string(k.algorithm), Use: "sig"})
	must(t, errors.Join(err, json.Unmarshal(text, &members)))
	return members
}

func (k signingKey) sign(t *testing.T, claims object) string {
	t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: k.algorithm, Key: jose.JSONWebKey{Key: k.private, KeyID: k.id}}, nil)
	must(t, err)
	payload, err := json.Marshal(claims)
	must(t, err)
	signed, err := signer.Sign(payload)
	must(t, err)
	token, err := signed.CompactSerialize()
	must(t, err)
	return token
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// load returns the access settings of a command line.
func load(t *testing.T, add func(*pflag.FlagSet), args ...string) config.Access {
	t.Helper()
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	add(flags)
	must(t, flags.Parse(args))
	loaded, err := config.Load(flags)
	must(t, err)
	return loaded.Config.Access
}

// open returns a policy that fetches keys only when it is used.
func open(t *testing.T, settings config.Access) *accesspolicy.Policy {
	t.Helper()
	p, err := accesspolicy.Open(accesspolicy.Options{
		Access: settings, AdminSecret: func() string { return "" }, Now: func() time.Time { return time.Unix(now, 0) },
		Log: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	return p
}

func allow(p *accesspolicy.Policy, token string, op access.Operation, name string) error {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	grant, err := p.Guard.Allow(r, op, name)
	grant.End()
	return err
}
