package accesspolicy_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// recipe describes a provider as its own documentation does. The flags and the policy come from
// docs/operate/identity-providers.md.
type recipe struct {
	section   string
	command   int // index among the section's commands
	issuer    string
	keys      string // URL
	discovery bool
	key       signingKey
	members   object   // how its JWKs differ from a minimal one
	otherKeys []object // further keys in the provider's key set
	claims    object   // claims of a user's access token, without iss, iat and exp
	requests  []request
}

type request struct {
	changes object // changes to the claims
	op      access.Operation
	name    string
	want    error
}

func recipes(t *testing.T) map[string]recipe {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, private.Public(), private)
	must(t, err)
	rs := signingKey{"1234example=", jose.RS256, private}
	certified := object{"x5c": []string{base64.StdEncoding.EncodeToString(certificate)}, "x5t": "QTFCMkMzRDRFNUY2QTFCMkMzRDRFNUY2QTFCMkMzRDRFNUY2QTFCMg"}
	return map[string]recipe{
		"Auth0": auth0(rs, certified), "Cognito": cognito(rs), "Keycloak": keycloak(t, rs, certified),
		"Entra v2": entra(rs, certified), "Entra v1": entraV1(rs, certified), "Supabase": supabase(newKey(t, "3a18cfe2")),
		"Clerk": clerk(rs), "Firebase": firebase(rs),
	}
}

const user = "7d8ca528-4931-4254-9273-ea5ee853f271"

func auth0(key signingKey, certified object) recipe {
	machine := object{
		"sub": "awZfdIir8YFdGZWkvCejDoUb7SjTDicx@clients", "aud": "https://streams.example.com", "gty": "client-credentials",
		"scope": nil, "permissions": []string{}, "https://example.com/tenant": nil,
	}
	return recipe{
		section: "Auth0", issuer: "https://acme.eu.auth0.com/", keys: "https://acme.eu.auth0.com/.well-known/jwks.json", discovery: true,
		key: key, members: certified,
		claims: object{
			"sub": "auth0|6553da60a54af58e29493993", "aud": []string{"https://streams.example.com", "https://acme.eu.auth0.com/userinfo"},
			"azp": "K1AUPhZq8mRi0Q0pjhkfu1D7y6KjDQja", "scope": "openid profile read:streams",
			"permissions": []string{"read:streams", "write:streams"}, "https://example.com/tenant": int64(9007199254740993),
		},
		requests: []request{
			{nil, access.Read, "v1/tenants/9007199254740993/a", nil},
			{nil, access.Append, "v1/tenants/9007199254740993/a", nil},
			{nil, access.Read, "v1/tenants/9007199254740992/a", access.ErrHidden},
			{object{"scope": "openid"}, access.Read, "v1/tenants/9007199254740993/a", access.ErrDenied},
			{object{"permissions": []string{"read:streams"}}, access.Append, "v1/tenants/9007199254740993/a", access.ErrDenied},
			{object{"aud": "K1AUPhZq8mRi0Q0pjhkfu1D7y6KjDQja"}, access.Read, "v1/tenants/9007199254740993/a", access.ErrUnauthenticated},
			{machine, access.Delete, "v1/tenants/1/a", nil},
		},
	}
}

func cognito(key signingKey) recipe {
	const pool = "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_AbCdEfGhI"
	machine := object{"sub": "2example23456789", "client_id": "2example23456789", "scope": "streams/audit streams/ingest", "username": nil}
	return recipe{
		section: "Cognito", issuer: pool, keys: pool + "/.well-known/jwks.json", discovery: true, key: key,
		claims: object{
			"sub": user, "client_id": "1example23456789", "token_use": "access", "version": 2, "auth_time": now - 60,
			"scope": "aws.cognito.signin.user.admin openid", "username": "ann",
		},
		requests: []request{
			{nil, access.Create, "v1/users/" + user + "/a", nil},
			{nil, access.Read, "v1/users/other/a", access.ErrHidden},
			{nil, access.Create, "v1/events/a", access.ErrDenied},
			{object{"cognito:groups": []string{"support"}}, access.Read, "v1/users/other/a", nil},
			{machine, access.Append, "v1/events/a", nil},
			{object{"client_id": "3example23456789"}, access.Read, "v1/users/" + user, access.ErrUnauthenticated},
			{object{"client_id": nil, "aud": "1example23456789", "token_use": "id"}, access.Read, "v1/users/" + user, access.ErrUnauthenticated},
		},
	}
}

func keycloak(t *testing.T, key signingKey, certified object) recipe {
	const realm = "https://sso.example.com/realms/acme"
	roles := func(names ...string) object { return object{"roles": names} }
	return recipe{
		section: "Keycloak", issuer: realm, keys: realm + "/protocol/openid-connect/certs", discovery: true, key: key, members: certified,
		otherKeys: []object{with(key.jwk(t), object{"kid": "encryption", "use": "enc", "alg": "RSA-OAEP"})},
		claims: object{
			"sub": user, "aud": []string{"streams", "account"}, "typ": "Bearer", "azp": "web", "scope": "openid profile email",
			"realm_access": roles("default-roles-acme", "offline_access"), "resource_access": object{"account": roles("view-profile")},
		},
		requests: []request{
			{nil, access.Create, "v1/users/" + user + "/a", nil},
			{nil, access.Read, "v1/users/other/a", access.ErrHidden},
			{object{"realm_access": roles("offline_access", "support")}, access.Read, "v1/users/other/a", nil},
			{object{"resource_access": object{"streams": roles("publisher")}}, access.Create, "v1/news/a", nil},
			{object{"resource_access": object{"blog": roles("publisher")}}, access.Create, "v1/news/a", access.ErrDenied},
			{object{"aud": "account"}, access.Read, "v1/users/" + user, access.ErrUnauthenticated},
		},
	}
}

const entraTenant, entraApplication = "aaaabbbb-0000-cccc-1111-dddd2222eeee", "00001111-aaaa-2222-bbbb-3333cccc4444"

func entra(key signingKey, certified object) recipe {
	const tenant = "https://login.microsoftonline.com/" + entraTenant
	return recipe{
		section: "Entra", issuer: tenant + "/v2.0", keys: tenant + "/discovery/v2.0/keys", discovery: true,
		key: key, members: with(certified, object{"issuer": tenant + "/v2.0"}),
		claims: object{
			"aud": entraApplication, "sub": "HKZpfaHyWadeOouYlitjrI-KffTm222X5rrV3xDqfKQ", "oid": user, "tid": entraTenant,
			"nbf": now - 300, "scp": "Streams.Audit Streams.ReadWrite", "ver": "2.0",
		},
		requests: []request{
			{nil, access.Create, "v1/users/" + user + "/a", nil},
			{nil, access.Create, "v1/events/a", access.ErrDenied},
			{object{"scp": "Streams.Audit"}, access.Read, "v1/users/" + user + "/a", access.ErrHidden},
			{object{"scp": nil, "roles": []string{"Streams.Ingest"}}, access.Append, "v1/events/a", nil},
			{object{"aud": "00000003-0000-0000-c000-000000000000"}, access.Read, "v1/users/" + user, access.ErrUnauthenticated},
			// All tenants share the keys.
			{object{"iss": "https://login.microsoftonline.com/other/v2.0"}, access.Read, "v1/users/" + user, access.ErrUnauthenticated},
		},
	}
}

func entraV1(key signingKey, certified object) recipe {
	r := entra(key, certified)
	r.command, r.issuer, r.keys = 1, "https://sts.windows.net/"+entraTenant+"/", "https://login.windows.net/common/discovery/keys"
	r.claims = with(r.claims, object{"aud": "api://" + entraApplication, "ver": "1.0"})
	r.requests = append(r.requests, request{object{"aud": entraApplication}, access.Read, "v1/users/" + user, nil})
	return r
}

func supabase(key signingKey) recipe {
	const project = "https://abcdefghijklmnopqrst.supabase.co/auth/v1"
	return recipe{
		section: "Supabase", issuer: project, keys: project + "/.well-known/jwks.json",
		key: key, members: object{"key_ops": []string{"verify"}, "ext": true},
		claims: object{
			"sub": user, "aud": "authenticated", "role": "authenticated", "aal": "aal1", "is_anonymous": false, "email": "ann@example.com",
			"amr":          []object{{"method": "password", "timestamp": now - 60}},
			"app_metadata": object{"provider": "email", "tenant": "acme"}, "user_metadata": object{"tenant": "other"},
		},
		requests: []request{
			{nil, access.Create, "v1/users/" + user + "/a", nil},
			{nil, access.Append, "acme/a", nil},
			{nil, access.Read, "other/a", access.ErrHidden},
			{object{"app_metadata": object{"tenant": "v1"}}, access.Read, "v1/users/other/a", access.ErrHidden},
			{object{"is_anonymous": true, "app_metadata": object{}}, access.Create, "v1/users/" + user + "/a", access.ErrDenied},
			{object{"aud": "anon", "role": "anon"}, access.Read, "v1/users/" + user, access.ErrUnauthenticated},
		},
	}
}

func clerk(key signingKey) recipe {
	const frontend, own = "https://clerk.example.com", "v1/users/user_2abc/a"
	return recipe{
		section: "Clerk", issuer: frontend, keys: frontend + "/.well-known/jwks.json", key: key,
		claims: object{
			"sub": "user_2abc", "azp": "https://app.example.com", "sid": "sess_2abc", "v": 2, "sts": "active", "nbf": now - 70,
			"fva": []int{7, -1}, "o": object{"id": "org_2Abc", "slg": "acme", "rol": "member"},
		},
		requests: []request{
			{nil, access.Create, own, nil},
			{nil, access.Append, "v1/orgs/org_2Abc/a", nil},
			{nil, access.Read, "v1/users/other/a", access.ErrHidden},
			{nil, access.Read, "v1/orgs/other/a", access.ErrHidden},
			{object{"o": nil}, access.Read, own, nil},
			{object{"o": nil}, access.Read, "v1/orgs/org_2Abc/a", access.ErrHidden},
			{object{"sts": "pending"}, access.Read, own, access.ErrHidden},
			{object{"azp": "https://blog.example.com"}, access.Read, own, access.ErrUnauthenticated},
			{object{"azp": nil}, access.Read, own, access.ErrUnauthenticated},
		},
	}
}

func firebase(key signingKey) recipe {
	const own = "v1/users/" + user + "/a"
	anonymous := object{"email": nil, "email_verified": nil, "firebase": object{"sign_in_provider": "anonymous"}}
	return recipe{
		section: "Firebase", issuer: "https://securetoken.google.com/acme-1234", key: key,
		keys: "https://www.googleapis.com/service_accounts/v1/jwk/securetoken@system.gserviceaccount.com",
		claims: object{
			"sub": user, "user_id": user, "aud": "acme-1234", "auth_time": now - 60, "email": "ann@example.com", "email_verified": true,
			"firebase": object{"sign_in_provider": "password"},
		},
		requests: []request{
			{nil, access.Create, own, nil},
			{nil, access.Read, "v1/users/other/a", access.ErrHidden},
			{object{"tenant": "acme"}, access.Append, "v1/tenants/acme/a", nil},
			{object{"tenant": ""}, access.Read, "v1/tenants/acme/a", access.ErrHidden},
			{anonymous, access.Create, own, access.ErrDenied},
			{object{"email_verified": false}, access.Create, own, access.ErrDenied},
			// All projects share the keys.
			{object{"aud": "other"}, access.Read, own, access.ErrUnauthenticated},
			{object{"iss": "https://securetoken.google.com/other"}, access.Read, own, access.ErrUnauthenticated},
		},
	}
}

// blocks returns the code blocks of a language in a section of the page with the recipes.
func blocks(t *testing.T, section, language string) (all []string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/operate/identity-providers.md")
	must(t, err)
	_, text, _ := strings.Cut(string(page), "\n### "+section+"\n")
	text, _, _ = strings.Cut(text, "\n##")
	for _, block := range strings.Split(text, "```"+language+"\n")[1:] {
		code, _, _ := strings.Cut(block, "```")
		all = append(all, code)
	}
	if len(all) == 0 {
		t.Fatalf("the section %s has no %s", section, language)
	}
	return all
}

// flags returns those of the recipe, with the mock's URLs and the recipe's policy file.
func (r *recipe) flags(t *testing.T, p *provider) []string {
	command := strings.ReplaceAll(blocks(t, r.section, "sh")[r.command], "\\\n", "")
	args := strings.Fields(strings.TrimPrefix(command, "ursula serve"))
	for i := 1; i < len(args); i++ {
		switch args[i-1] {
		case "--auth-issuer", "--auth-jwks-url":
			args[i] = p.local(args[i])
		case "--policy":
			args[i] = writeFile(t, blocks(t, r.section, "toml")[0])
		}
	}
	return args
}

func TestDocumentedRecipes(t *testing.T) {
	for name, r := range recipes(t) {
		t.Run(name, func(t *testing.T) {
			p, jwk := newProvider(t), with(r.key.jwk(t), r.members)
			if r.section == "Entra" {
				delete(jwk, "alg")
			}
			p.serve(r.keys, object{"keys": append(r.otherKeys, jwk)})
			if r.discovery {
				p.serveDiscovery(r.issuer, r.keys)
			}
			args := r.flags(t, p)
			settings := load(t, config.AddFlags, args...)
			policy := open(t, settings)
			policy.Follow(t.Context(), nil)
			claims := with(r.claims, object{"iss": p.local(r.issuer), "iat": now - 60, "exp": now + 3540})
			for _, q := range r.requests {
				if err := allow(policy, r.key.sign(t, with(claims, q.changes)), q.op, q.name); !errors.Is(err, q.want) {
					t.Errorf("%s %s with %v: %v, want %v", q.op, q.name, q.changes, err, q.want)
				}
			}
			checkOtherPrograms(t, settings, args)
		})
	}
}

// checkOtherPrograms checks that an edge and the Lambda function get a node's settings from the
// same flags.
func checkOtherPrograms(t *testing.T, node config.Access, args []string) {
	if edge := load(t, config.AddEdgeFlags, append(args, "--nodes", "127.0.0.1:5437")...); edge != node {
		t.Errorf("an edge has %+v, a node %+v", edge, node)
	}
	args = append(args, "--cold", "s3://bucket/cold")
	for i := 0; i < len(args); i += 2 {
		t.Setenv("URSULA_"+strings.ToUpper(strings.ReplaceAll(args[i][2:], "-", "_")), args[i+1])
	}
	if lambda, err := config.LoadForLambda(); err != nil || lambda.Config.Access != node {
		t.Errorf("the Lambda function has %+v, a node %+v: %v", lambda.Config.Access, node, err)
	}
}

func TestIssuerSettingsReachAllPrograms(t *testing.T) {
	args := []string{
		"--auth", "jwt", "--auth-issuer", "http://127.0.0.1", "--auth-audience", "a", "--auth-leeway", "0s", "--auth-jwks-refresh", "5s",
		"--policy", "policy.toml",
	}
	checkOtherPrograms(t, load(t, config.AddFlags, args...), args)
}
