package accesspolicy_test

import (
	"errors"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/tokenfile"
)

// issuer is a provider with discovery.
type issuer struct {
	*provider
	t *testing.T
}

func newIssuer(t *testing.T) issuer {
	i := issuer{newProvider(t), t}
	i.serveDiscovery("issuer", "keys")
	return i
}

func (i issuer) publish(keys ...signingKey) {
	all := []object{}
	for _, key := range keys {
		all = append(all, key.jwk(i.t))
	}
	i.serve("keys", object{"keys": all})
}

func (i issuer) settings(more ...string) config.Access {
	rules := writeFile(i.t, `allow = [{subject = "*", may = "read", streams = "**"}]`)
	flags := []string{"--auth", "jwt", "--auth-issuer", i.local("issuer"), "--auth-audience", "a,b", "--policy", rules}
	return load(i.t, config.AddFlags, append(flags, more...)...)
}

func (i issuer) token(key signingKey, changes object) string {
	return key.sign(i.t, with(object{"iss": i.local("issuer"), "aud": "a", "sub": "ann", "exp": now + 600}, changes))
}

func expect(t *testing.T, p *accesspolicy.Policy, token string, want error, reason string) {
	t.Helper()
	if err := allow(p, token, access.Read, "v1/a"); !errors.Is(err, want) || err != nil && !strings.Contains(err.Error(), reason) {
		t.Errorf("%v, want %v with %q", err, want, reason)
	}
}

func TestAKeyThatARequestFetchedCanBeWithdrawn(t *testing.T) {
	i, a, b, c := newIssuer(t), newKey(t, "a"), newKey(t, "b"), newKey(t, "c")
	p, ofB := open(t, i.settings()), i.token(b, nil)
	i.publish(a)
	expect(t, p, i.token(a, nil), nil, "")
	i.publish(a, b)
	expect(t, p, ofB, nil, "")
	i.publish(a, c)
	expect(t, p, i.token(c, nil), nil, "")
	for range 5 { // also when the issuer may not be asked again
		expect(t, p, ofB, access.ErrUnauthenticated, `key "b" with the algorithm ES256 is not one of the issuer's`)
	}
}

func TestASuspendedProgramNoticesWithdrawnKeys(t *testing.T) {
	for name, left := range map[string][]signingKey{"one key": {newKey(t, "b")}, "all keys": nil} {
		t.Run(name, func(t *testing.T) {
			i, a := newIssuer(t), newKey(t, "a")
			settings := i.settings()
			settings.KeysRefresh = time.Nanosecond
			p, token := open(t, settings), i.token(a, nil)
			i.publish(a)
			expect(t, p, token, nil, "")
			i.publish(left...)
			p.Poll()
			expect(t, p, token, access.ErrUnauthenticated, "not one of the issuer's")
		})
	}
}

func TestOddKeysDoNotAffectOthers(t *testing.T) {
	i, good, odd := newIssuer(t), newKey(t, "good"), newKey(t, "odd")
	i.serve("keys", object{"keys": []any{
		nil, "text", object{"kid": 7}, object{"kty": "future", "kid": "future"}, object{"kty": "oct", "k": "c2VjcmV0"},
		with(odd.jwk(t), object{"x": "!"}), with(odd.jwk(t), object{"kid": "encrypts", "use": "enc"}),
		with(good.jwk(t), object{"x5c": "no list", "x5t": "!", "x5t#S256": 1, "x5u": "nowhere", "key_ops": []string{"future"}}),
	}})
	p := open(t, i.settings())
	expect(t, p, i.token(good, nil), nil, "")
	expect(t, p, i.token(odd, nil), access.ErrUnauthenticated, `key "odd" cannot be used`)
	odd.id = "encrypts"
	expect(t, p, i.token(odd, nil), access.ErrUnauthenticated, "not for signatures")
}

func TestAServerWithoutKeysSaysWhy(t *testing.T) {
	key := newKey(t, "a")
	for reason, spoil := range map[string]func(issuer){
		`the discovery document names the issuer "http://`: func(i issuer) { i.serveDiscovery("issuer/", "keys") },
		"the request for the key set got status 404":       func(i issuer) { i.serveDiscovery("issuer", "elsewhere") },
		"the discovery document cannot be reached":         func(i issuer) { i.Close() },
		"the key set has no member keys":                   func(i issuer) { i.serve("keys", object{}) },
		"the key set is not the expected JSON":             func(i issuer) { i.serve("keys", "text") },
		"the key set has no RSA, ECDSA or EdDSA key":       func(i issuer) { i.publish() },
	} {
		i := newIssuer(t)
		spoil(i)
		p := open(t, i.settings())
		for range 5 { // also when the issuer may not be asked again
			expect(t, p, i.token(key, nil), access.ErrUnverifiable, "the server has no keys of the issuer: "+reason)
		}
	}
}

func TestLeeway(t *testing.T) {
	i, key := newIssuer(t), newKey(t, "a")
	i.publish(key)
	unset := i.settings()
	unset.Leeway = 0 // as in a config.Access that a program builds
	for seconds, settings := range map[int]config.Access{0: i.settings("--auth-leeway", "0s"), 10: unset, 120: i.settings("--auth-leeway", "2m")} {
		p := open(t, settings)
		expect(t, p, i.token(key, object{"nbf": now + seconds, "iat": now + seconds, "exp": now - seconds + 1}), nil, "")
		expect(t, p, i.token(key, object{"nbf": now + seconds + 1}), access.ErrUnauthenticated, "not valid yet")
		expect(t, p, i.token(key, object{"exp": now - seconds}), access.ErrUnauthenticated, "has expired")
	}
}

func TestNumericSubjectsAndGroups(t *testing.T) {
	i, key := newIssuer(t), newKey(t, "a")
	i.publish(key)
	const id, rules = int64(9007199254740993), "[[allow]]\nsubject = '9007199254740993'\ngroup = '9007199254740993'\nmay = ['read']\nstreams = ['a']"
	p := open(t, i.settings("--policy", writeFile(t, rules)))
	expect(t, p, i.token(key, object{"sub": id, "groups": []int64{id}}), nil, "")
	expect(t, p, i.token(key, object{"sub": id - 1, "groups": []int64{id}}), access.ErrHidden, "")
	expect(t, p, i.token(key, object{"sub": id, "groups": []int64{id - 1}}), access.ErrHidden, "")
}

func TestAnAudienceWithACommaNeedsAnArray(t *testing.T) {
	i, key := newIssuer(t), newKey(t, "a")
	i.publish(key)
	expect(t, open(t, i.settings()), i.token(key, object{"aud": "a,b"}), access.ErrUnauthenticated, "another audience")
	exact := open(t, i.settings("--auth-audience", `["a,b"]`))
	expect(t, exact, i.token(key, object{"aud": "a,b"}), nil, "")
	expect(t, exact, i.token(key, object{"aud": "a"}), access.ErrUnauthenticated, "another audience")
}

func TestRefusalsGiveTheReasonAndTheValues(t *testing.T) {
	const secret = "a secret that has 32 characters or more"
	i, key := newIssuer(t), newKey(t, "a")
	i.publish(key)
	expired, hash := tokenfile.New()
	entry, err := tokenfile.Entry{Subject: "old", SHA256: hash, Expires: time.Unix(now-60, 0)}.TOML()
	must(t, err)
	p := open(t, i.settings("--url-key", writeFile(t, secret), "--auth-tokens", writeFile(t, string(entry))))
	expect(t, p, i.token(key, object{"aud": []string{"x", "b"}}), nil, "")
	shared := signingKey{"", jose.HS256, []byte(strings.ToUpper(secret))}
	// The syntax is that of RFC 6750.
	challenge := regexp.MustCompile(`^Bearer realm="ursula", error="invalid_token", error_description="[ !#-\[\]-~]{1,1000}"$`)
	for token, reason := range map[string]string{
		i.token(key, object{"iss": "https://other/"}):              `iss is "https://other/", and the server expects "` + i.local("issuer"),
		i.token(newKey(t, "b"), object{"iss": "https://other/"}):   `iss is "https://other/"`,
		i.token(newKey(t, "b"), object{"iss": "\r\n\"é\\"}):        `iss is "\r\n\"\u00e9\\"`,
		i.token(key, object{"aud": []string{"x", "y"}}):            `aud is "x", "y", and the server accepts "a", "b"`,
		i.token(key, object{"aud": nil}):                           "aud is missing",
		i.token(key, object{"aud": strings.Repeat("é", 3000)}):     "another audience",
		i.token(key, object{"exp": now - 60}):                      "exp is 2027-01-15T07:59:00Z, and the server's time is 2027-01-15T08:00:00Z",
		i.token(key, object{"exp": int64(now) * 1000}):             "exp 1800000000000, which looks like milliseconds",
		i.token(key, object{"iat": int64(now) * 1000}):             "iat 1800000000000, which looks like milliseconds",
		i.token(key, object{"sub": []string{"a", "b"}}):            `its claim "sub" has 2 values`,
		i.token(newKey(t, "a"), nil):                               "no valid signature",
		i.token(shared, nil):                                       "signed with HS256, which is for signed URLs only",
		shared.sign(t, object{"stream": "a"}):                      "the signed URL has no valid signature",
		i.token(key, nil) + `"`:                                    "a damaged JWT",
		"eyJhbGciOiJub25lIn0.e30.":                                 `a JWT with the algorithm "none"`,
		"eyJhbGciOiJkaXIiLCJlbmMiOiJBMjU2R0NNIn0..aXY.dGV4dA.dGFn": "an encrypted JWT",
		"ursula_revoked":                                           "the server accepts the tokens in its token file, and signed URLs (HS256), and JWTs of",
		expired:                                                    "expires is 2027-01-15T07:59:00Z, and the server's time is",
		strings.Repeat("x", 20_000):                                "20000 bytes, and the limit is 16384",
	} {
		err, header := allow(p, token, access.Read, "v1/a"), http.Header{}
		if !errors.Is(err, access.ErrUnauthenticated) || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v, want %q", err, reason)
			continue
		}
		access.Explain(header, err)
		if got := header.Get("WWW-Authenticate"); !challenge.MatchString(got) || strings.Contains(got+err.Error(), token[len(token)-12:]) {
			t.Errorf("%s: the challenge is malformed, or the refusal shows the token: %s", reason, got)
		}
	}
}
