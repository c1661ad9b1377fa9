package signedurl

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/claims"
	"ursula/core/httpapi/access/policy"
)

func TestAPrefixClaimMatchesWholeSegments(t *testing.T) {
	now := time.Now()
	keys := Keys{[]byte(strings.Repeat("k", 32))}
	for prefix, itself := range map[string]error{"run/1": nil, "run/1/": access.ErrHidden} {
		token, err := keys.Sign(Permission{Bucket: "docs", Prefix: prefix, May: []string{"read", "create"}}, now.Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		who, err := keys.Verify(token, now)
		if err != nil {
			t.Fatal(err)
		}
		grants := policy.Default().Grants(who)
		for question, want := range map[string]error{
			"read docs/run/1": itself, "read docs/run/1/a": nil, "create docs/run/1/a/b": nil, "readall docs/run/1/**": nil, "readall docs/run/1/a**": nil,
			"read docs/run/10": access.ErrHidden, "read docs/run/10/a": access.ErrHidden, "create docs/run/1-a": access.ErrDenied,
			"append docs/run/1/a": access.ErrDenied, "readall docs/run/1**": access.ErrDenied, "readall docs/**": access.ErrDenied,
			"manage docs": access.ErrDenied, "manage *": access.ErrDenied, "subscribe v1/__ds/subscriptions/run": access.ErrDenied,
			"read docs/run": access.ErrHidden, "read v1/run/1/a": access.ErrHidden, "read docs2/run/1/a": access.ErrHidden,
		} {
			op, name, _ := strings.Cut(question, " ")
			if got := grants.Decide(access.Operation(op), name); got != want {
				t.Errorf("%s with %s: %v, want %v", question, prefix, got, want)
			}
		}
		if err := grants.Explain(access.ErrDenied, access.ReadAll, "docs/"+prefix+"**"); strings.Contains(err.Error(), `follow the prefix "run/1/" instead`) != (itself == nil) {
			t.Errorf("a listing of %s: %v", prefix, err)
		}
		if err := grants.Explain(access.ErrHidden, access.Read, "docs/run/10"); strings.Contains(err.Error(), "whole segments") != (itself == nil) {
			t.Errorf("a read of run/10 with %s: %v", prefix, err)
		}
		if !grants.Signed() {
			t.Error("the token would be missing from the Location of a new stream")
		}
	}
}

// permissionWith adds valid claims may and exp.
func permissionWith(t *testing.T, all claims.Set) (*Permission, error) {
	all["may"], all["exp"] = []string{"read"}, time.Now().Unix()+60
	payload, _ := json.Marshal(all)
	parsed, err := claims.Parse(payload)
	if err != nil {
		t.Fatal(err)
	}
	return permission(parsed, time.Now())
}

func TestInvalidPrefixClaims(t *testing.T) {
	for _, all := range []claims.Set{
		{"prefix": ""}, {"prefix": "/"}, {"prefix": "a*"}, {"prefix": true},
		{"prefix": "a", "stream": ""}, {"prefix": "a", "stream": nil}, {"prefix": "a", "bucket": "docs", "path": ""},
		{"prefix": "a", "bucket": "docs", "path": nil}, {"prefix": "a", "nbf": nil}, {"prefix": nil, "bucket": "docs"},
		{"prefix": "a", "bucket": ""}, {"prefix": "a", "bucket": nil}, {"prefix": "a", "bucket": "v1"}, {"prefix": "a", "bucket": "docs/x"},
	} {
		if _, err := permissionWith(t, all); err == nil {
			t.Errorf("%v: %v", all, err)
		}
	}
}

func TestATokenForOneStreamIgnoresAPrefixClaim(t *testing.T) {
	for _, all := range []claims.Set{{"prefix": "a", "stream": "a"}, {"prefix": true, "stream": "a"}, {"prefix": "a", "bucket": "docs", "path": "a"}} {
		if p, err := permissionWith(t, all); err != nil || p.principal().Scope.Prefix {
			t.Errorf("%v: %+v, %v", all, p, err)
		}
	}
}
