package matrix

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

const (
	urlSecret = "the secret of signed URLs, with 32 characters or more"
	audience  = "streams"
	policy    = `
[[public]]
streams = ["open/**"]

[[allow]]
credential = "token"
subject    = "operator"
may        = ["read", "append", "create", "delete", "manage"]
bucket     = "*"
streams    = ["**"]

[[allow]]
credential = "token"
subject    = "backend"
may        = ["read", "append", "create", "delete"]
streams    = ["acme/**"]

[[allow]]
credential = "token"
subject    = "backend"
may        = ["read", "append", "create", "delete"]
bucket     = "acme"
streams    = ["**"]

[[allow]]
subject = "*"
may     = ["read", "append", "create", "delete"]
streams = ["{claims.tenant}/**"]

[[allow]]
subject = "*"
may     = ["read", "append", "create", "delete"]
bucket  = "{claims.tenant}"
streams = ["**"]

[[allow]]
group   = "acme"
may     = ["read", "create"]
bucket  = "copies"
streams = ["**"]
`
)

// credential is one kind of client.
type credential struct {
	name   string
	tenant string // tenant whose streams the client requests
	rights rights
	pass   func(place) pass
}

// pass is a token as a client sends it.
type pass struct{ bearer, inURL string }

// keys are the secrets of a site.
type keys struct {
	operator, backend string // tokens of the file
	issuer            string // URL
	issuerKey         ed25519.PrivateKey
	flags             []string // flags that make a server accept the keys
}

func newKeys(t *testing.T) *keys {
	k, dir := &keys{issuerKey: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}, t.TempDir()
	for name, text := range map[string]string{"policy.toml": policy, "url.key": urlSecret} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	tokens := filepath.Join(dir, "tokens.toml")
	k.operator = strings.TrimSpace(harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "operator"))
	k.backend = strings.TrimSpace(harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "backend", "--groups", acme))
	issuer := httptest.NewServer(http.HandlerFunc(k.serveIssuer))
	t.Cleanup(issuer.Close)
	k.issuer = issuer.URL
	k.flags = []string{
		"--auth", "jwt", "--auth-issuer", k.issuer, "--auth-audience", audience, "--auth-tokens", tokens,
		"--policy", filepath.Join(dir, "policy.toml"), "--url-key", filepath.Join(dir, "url.key"),
	}
	return k
}

// serveIssuer serves OpenID Connect discovery and the key set.
func (k *keys) serveIssuer(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/keys" {
		public := base64.RawURLEncoding.EncodeToString(k.issuerKey.Public().(ed25519.PublicKey))
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k","x":%q}]}`, public)
		return
	}
	fmt.Fprintf(w, `{"issuer":"http://%[1]s","jwks_uri":"http://%[1]s/keys"}`, r.Host)
}

type claims map[string]any

// newJWT returns a token that is valid for an hour.
func newJWT(header string, c claims, sign func([]byte) []byte) string {
	all := claims{"exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, c)
	payload, _ := json.Marshal(all) // strings, numbers and lists
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(header)) + "." + encode(payload)
	return signed + "." + encode(sign([]byte(signed)))
}

// user returns a token of the issuer for a member of a tenant.
func (k *keys) user(tenant string) string {
	c := claims{"iss": k.issuer, "aud": audience, "sub": "user of " + tenant, "tenant": tenant, "groups": []string{tenant}}
	return newJWT(`{"alg":"EdDSA","kid":"k"}`, c, func(signed []byte) []byte { return ed25519.Sign(k.issuerKey, signed) })
}

// signURL returns the token of a signed URL, as an application's backend creates it. The bucket ""
// is the built-in one.
func signURL(bucket, path string, may []right) pass {
	if bucket == "" {
		return sign(claims{"stream": path, "may": may})
	}
	return sign(claims{"bucket": bucket, "path": path, "may": may})
}

// signPrefix is signURL for all streams whose paths begin with the segments of prefix.
func signPrefix(bucket, prefix string, may []right) pass {
	if bucket == "" {
		return sign(claims{"prefix": prefix, "may": may})
	}
	return sign(claims{"bucket": bucket, "prefix": prefix, "may": may})
}

func sign(c claims) pass {
	return pass{inURL: newJWT(`{"alg":"HS256"}`, c, func(signed []byte) []byte {
		mac := hmac.New(sha256.New, []byte(urlSecret))
		mac.Write(signed)
		return mac.Sum(nil)
	})}
}

func (k *keys) credentials() []*credential {
	all, readOnly := []right{mayRead, mayAppend, mayCreate, mayDelete}, []right{mayRead}
	bearer := func(token string) func(place) pass { return func(place) pass { return pass{bearer: token} } }
	signed := func(may []right, inBucket func(own string) string) func(place) pass {
		return func(p place) pass {
			bucket, path := p.split()
			return signURL(inBucket(bucket), path, may)
		}
	}
	same := func(own string) string { return own }
	otherForm := func(own string) string {
		if own == "" {
			return acme
		}
		return ""
	}
	return []*credential{
		{"none", acme, rights{anonymous: true}, bearer("")},
		{"none, for a public stream", open, rights{anonymous: true, stream: readOnly}, bearer("")},
		{"file token", acme, rights{tenant: true}, bearer(k.backend)},
		{"JWT", acme, rights{tenant: true}, bearer(k.user(acme))},
		{"JWT of another tenant", acme, rights{}, bearer(k.user(rival))},
		{"signed URL of another tenant, for a public stream", open, rights{stream: readOnly}, signed(all, func(string) string { return rival })},
		// It may not list its own name, because that listing would include longer names.
		{"signed prefix", acme, rights{stream: all}, func(p place) pass {
			bucket, path := p.split()
			return signPrefix(bucket, path, all)
		}},
		{"signed URL", acme, rights{stream: all}, signed(all, same)},
		{"signed URL for reading", acme, rights{stream: readOnly}, signed(readOnly, same)},
		{"signed URL of the same path in another tenant's bucket", acme, rights{}, signed(all, func(string) string { return rival })},
		{"signed URL of the same path in the other URL form", acme, rights{}, signed(all, otherForm)},
	}
}
