package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
)

// issuer is an identity provider with one key.
type issuer struct {
	*httptest.Server
	key *ecdsa.PrivateKey
}

func newIssuer(t testing.TB) *issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	i := &issuer{key: key}
	i.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys"}
		if r.URL.Path == "/keys" {
			answer = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k"}}}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(i.Close)
	return i
}

// token returns a token for a subject, with the usual number of other claims.
func (i *issuer) token(t testing.TB, subject string, groups ...string) string {
	t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: i.key, KeyID: "k"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.Signed(signer).Claims(map[string]any{
		"iss": i.URL, "aud": "streams", "sub": subject, "groups": groups, "exp": time.Now().Add(time.Hour).Unix(),
		"name": "Ann Example", "email": "ann@example.com", "scope": "openid profile email offline_access",
		"jti": rand.Text(), "sid": rand.Text() + rand.Text(), "azp": "web-application", "preferred_username": "ann",
	}).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func (i *issuer) settings(policy string) config.Access {
	return config.Access{Auth: config.AuthJWT, Issuer: i.URL, Audience: "streams", Subject: "sub", Groups: "groups", Policy: policy}
}

const team = `
[[allow]]
group   = "team"
may     = ["read", "append", "create"]
streams = ["users/{subject}/**"]
[[limit]]
subject             = "*"
requests-per-second = 1e9
concurrent          = 1000
`

func TestTokensOfTheIssuer(t *testing.T) {
	t.Parallel()
	i, c := newIssuer(t), plain(t)
	c.Access = i.settings(write(t, "policy", team))
	s := run(t, c)[0]
	for _, row := range []struct {
		token, path string
		status      int
	}{
		{i.token(t, "ann", "team"), "users/ann/a", http.StatusCreated},
		{i.token(t, "ann", "team"), "users/bob/a", http.StatusForbidden},
		{i.token(t, "bob"), "users/bob/a", http.StatusForbidden},
		{newIssuer(t).token(t, "ann", "team"), "users/ann/b", http.StatusUnauthorized},
	} {
		if status, body := exchange(t, s.request(t, "PUT", s.url+row.path, ""), row.token, false); status != row.status {
			t.Errorf("%s: %d, want %d: %s", row.path, status, row.status, body)
		}
	}
}

// cpu returns the processor time that the process has used. Other processes do not change it.
func cpu(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// BenchmarkAccess measures what an append pays for the question whether it is allowed.
func BenchmarkAccess(b *testing.B) {
	i := newIssuer(b)
	r := httptest.NewRequest(http.MethodPost, "/v1/stream/users/ann/a", nil)
	r.Header.Set("Authorization", "Bearer "+i.token(b, "ann", "team"))
	for name, settings := range map[string]config.Access{
		"off": {Auth: config.AuthNone}, "jwt": i.settings(""), "jwt-policy-limits": i.settings(write(b, "policy", team)),
	} {
		b.Run(name, func(b *testing.B) {
			c := config.Default()
			c.Access = settings
			s := newTestServer(c, slog.New(slog.DiscardHandler))
			if _, err := s.openAccess(); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			before := cpu(b)
			for b.Loop() {
				grant, err := s.access.Allow(r, access.Append, "v1/users/ann/a")
				if err != nil {
					b.Fatal(err)
				}
				grant.End()
			}
			b.ReportMetric(float64(cpu(b)-before)/float64(b.N), "cpu-ns/op")
		})
	}
}
