package server

import (
	"fmt"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access/tokenfile"
)

const tenantRules = `
[[allow]]
subject       = "*"
may           = ["create", "append", "read"]
streams       = ["{subject}/**"]
subscriptions = ["{subject}:*"]

[[allow]]
subject       = "operator"
may           = ["manage", "read"]
streams       = ["**"]
subscriptions = ["*"]
`

// tenantsAtEdge returns a function that repeats a subject's request to an edge until it has the
// wanted status and its body has the wanted text. The function returns that body.
func tenantsAtEdge(t *testing.T) func(subject, method, path, body string, status int, text string) string {
	tokens, file := make(map[string]string), ""
	for _, subject := range []string{"operator", "a", "b"} {
		token, hash := tokenfile.New()
		tokens[subject] = token
		file += fmt.Sprintf("[[token]]\nsubject = %q\nsha256 = %q\n", subject, hash)
	}
	node := plain(t)
	node.AllowLoopbackWebhooks = true
	node.Access = config.Access{Auth: config.AuthTokens, Tokens: write(t, "tokens", file), Policy: write(t, "policy", tenantRules)}
	s := edgeOfOne(t, node)
	return func(subject, method, path, body string, status int, text string) (answer string) {
		t.Helper()
		await(t, func() (bool, string) {
			var got int
			got, answer = exchange(t, s.request(t, method, strings.TrimSuffix(s.url, "/v1/stream/")+path, body), tokens[subject], false)
			return got == status && strings.Contains(answer, text), fmt.Sprintf("%s %s: %d %s, want %d %s", method, path, got, answer, status, text)
		})
		return answer
	}
}

func TestTheBuiltInBucketAndItsSubscriptionsAtAnEdge(t *testing.T) {
	t.Parallel()
	expect := tenantsAtEdge(t)
	const list = "/v1/stream/__ds/subscriptions"

	expect("a", "PUT", "/v1/stream/a/1", "abc", 201, "")
	expect("a", "PATCH", "/v1", `{"public_read":true}`, 403, "")
	expect("a", "GET", "/v1", "", 403, "")
	expect("operator", "PUT", "/v1", "", 409, "bucket-exists")
	expect("operator", "DELETE", "/v1", "", 405, "")
	expect("", "GET", "/v1/stream/a/1", "", 401, "")
	expect("operator", "PATCH", "/v1", `{"public_read":true}`, 200, `{"public_read":true}`)
	expect("", "GET", "/v1/stream/a/1", "", 200, "abc")
	expect("", "GET", "/v1/stream/__ds/streams", "", 401, "")
	expect("", "GET", list, "", 401, "")
	expect("operator", "GET", "/v1", "", 200, `"public_read":true,"streams":1,"bytes":3,"appends_total":1,`)

	hook := func(tenant string) string {
		return `{"type":"webhook","pattern":"` + tenant + `/jobs/*","webhook":{"url":"http://127.0.0.1:1/secret?key=secret"}}`
	}
	expect("a", "PUT", list+"/a:1", hook("a"), 201, "")
	expect("a", "PUT", list+"/a:2", hook("a"), 201, "")
	expect("b", "PUT", list+"/b:1", hook("b"), 201, "")
	expect("b", "PUT", list+"/a:3", hook("b"), 403, "")
	expect("a", "GET", list+"?limit=1", "", 200, `"next_cursor":"a:1","has_more":true`)
	expect("a", "GET", list+"?limit=1&after=a:1", "", 200, `"next_cursor":"a:2","has_more":false`)
	expect("b", "GET", list+"?prefix=a", "", 200, `{"subscriptions":[],"has_more":false}`)
	expect("b", "GET", list+"?limit=0", "", 400, "limit=")
	all := expect("operator", "GET", list, "", 200, `"webhook_origin":"http://127.0.0.1:1"`)
	if strings.Count(all, `"id"`) != 3 || strings.Contains(all, "secret") {
		t.Errorf("the operator's list is %s", all)
	}

	expect("operator", "GET", "/v1", "", 200, `"subscriptions":3`)
	expect("operator", "PATCH", "/v1", `{"max_bytes":10}`, 200, "")
	expect("b", "PUT", list+"/b:2", hook("b"), 429, "max_bytes is 10")
	expect("b", "POST", list+"/b:1/streams", `{"streams":["b/more"]}`, 429, "max_bytes is 10")
	expect("b", "PUT", list+"/b:1", hook("b"), 200, "")
	for _, id := range []string{"a:1", "a:2", "b:1"} {
		expect("operator", "DELETE", list+"/"+id, "", 204, "")
	}
	expect("a", "POST", "/v1/stream/a/1", "1234567", 204, "")
}
