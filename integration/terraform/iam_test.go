package terraform_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// oneOrMore is an element of a policy, which may be a string or a list.
type oneOrMore []string

func (l *oneOrMore) UnmarshalJSON(text []byte) error {
	if text[0] != '[' {
		text = fmt.Appendf(nil, "[%s]", text)
	}
	return json.Unmarshal(text, (*[]string)(l))
}

func (l oneOrMore) match(text string) bool {
	return slices.ContainsFunc(l, func(pattern string) bool {
		return regexp.MustCompile("^" + strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(pattern)) + "$").MatchString(text)
	})
}

// statement is one of an IAM policy.
type statement struct {
	Sid, Effect      string
	Action, Resource oneOrMore
	Condition        map[string]map[string]oneOrMore // by operator and key
}

// statements parses a policy. It fails the test for anything that it could not evaluate.
func statements(t *testing.T, document string) []statement {
	t.Helper()
	var policy struct {
		Version   string
		Statement []statement
	}
	strict := json.NewDecoder(strings.NewReader(document))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&policy); err != nil {
		t.Fatalf("%v: %s", err, document)
	}
	for _, s := range policy.Statement {
		for operator := range s.Condition {
			if operator != "Null" && operator != "StringEquals" {
				t.Fatalf("cannot evaluate %s in %s", operator, document)
			}
		}
	}
	return policy.Statement
}

func (s statement) covers(c awsCall) bool {
	for key, values := range s.Condition["Null"] {
		if !slices.Contains(values, fmt.Sprint(c.keys[key] == "")) {
			return false
		}
	}
	for key, values := range s.Condition["StringEquals"] {
		if !slices.Contains(values, c.keys[key]) {
			return false
		}
	}
	return s.Action.match(c.action) && s.Resource.match(c.resource)
}

// awsCall is a request as IAM sees it.
type awsCall struct {
	action, resource string
	keys             map[string]string // condition keys
}

// peek returns the body of a request, and leaves it there.
func peek(r *http.Request) []byte {
	var body bytes.Buffer
	_, _ = body.ReadFrom(r.Body) // the next reader meets the error too
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body.Bytes()), r.Body))
	return body.Bytes()
}

// callOf describes a request. One that it does not know gets an action that no policy names.
func callOf(r *http.Request) awsCall {
	scope := regexp.MustCompile(`/` + region + `/([\w-]+)/aws4_request`).FindStringSubmatch(r.Header.Get("Authorization"))
	if scope == nil {
		return awsCall{action: "a request that is not signed for " + region, resource: r.URL.Path}
	}
	service, body := scope[1], peek(r)
	c, arn := awsCall{action: service + ":" + actionOf(r, body), resource: "*"}, "arn:aws:"+service+":"+region+":123456789012:"
	switch service {
	case "s3":
		return s3Call(r)
	case "secretsmanager":
		var input struct{ SecretID, Name string }
		_ = json.Unmarshal(body, &input)
		if c.resource = cmp.Or(input.SecretID, input.Name); !strings.HasPrefix(c.resource, "arn:") {
			c.resource = arn + "secret:" + c.resource + "-AbCdEf"
		}
	case "xray":
		if r.URL.Path == "/TraceSegments" {
			c.action = "xray:PutTraceSegments"
		}
	case "autoscaling":
		form, _ := url.ParseQuery(string(body))
		c.resource = arn + "autoScalingGroup:1:autoScalingGroupName/" + form.Get("AutoScalingGroupName")
	}
	return c
}

func s3Call(r *http.Request) awsCall {
	name := strings.Trim(r.URL.Path, "/")
	actions := map[string]string{"GET": "GetObject", "HEAD": "GetObject", "PUT": "PutObject", "DELETE": "DeleteObject"}
	if !strings.Contains(name, "/") {
		actions = map[string]string{"GET": "ListBucket", "HEAD": "ListBucket"}
	}
	action, query := "s3:"+cmp.Or(actions[r.Method], r.Method), r.URL.Query()
	switch {
	case action == "s3:GetObject" && query.Has("versionId"):
		action = "s3:GetObjectVersion"
		query.Del("versionId")
	case action == "s3:ListBucket" && query.Has("versions"):
		action = "s3:ListBucketVersions"
		query.Del("versions")
		query.Del("key-marker")
		query.Del("version-id-marker")
	}
	for parameter := range query {
		if !slices.Contains(strings.Fields("x-id list-type prefix delimiter start-after max-keys continuation-token encoding-type"), parameter) {
			action += "?" + parameter // such as tagging, which needs another permission
		}
	}
	return awsCall{action, "arn:aws:s3:::" + name, map[string]string{"s3:if-none-match": r.Header.Get("If-None-Match")}}
}

// role enforces the policies of an IAM role.
type role struct {
	mu       sync.Mutex
	policies []statement
	calls    map[string]bool // "ACTION RESOURCE", and whether it was always allowed
}

func (r *role) setPolicies(policies []statement) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.policies = policies
}

// allows decides a call, and records it.
func (r *role) allows(c awsCall) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	effects := map[string]bool{}
	for _, s := range r.policies {
		effects[s.Effect] = effects[s.Effect] || s.covers(c)
	}
	allowed := effects["Allow"] && !effects["Deny"]
	before, seen := r.calls[c.action+" "+c.resource]
	r.calls[c.action+" "+c.resource] = allowed && (before || !seen)
	return allowed
}

// made returns the calls that were allowed, or those that were denied.
func (r *role) made(allowed bool) (calls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for call, verdict := range r.calls {
		if verdict == allowed {
			calls = append(calls, call)
		}
	}
	return calls
}

// guard passes on what the role may do.
func (r *role) guard(aws http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if !r.allows(callOf(request)) {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			return
		}
		aws.ServeHTTP(w, request)
	})
}

func TestARoleDeniesWhatItsPolicyDoesNotAllow(t *testing.T) {
	policy := statements(t, `{"Statement": [
		{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": "arn:aws:s3:::b/cold/*"},
		{"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::b/cold/private/*"},
		{"Effect": "Allow", "Action": "s3:PutObject", "Resource": "*", "Condition": {"Null": {"s3:if-none-match": "false"}}}]}`)
	for _, row := range []struct {
		method, target, ifNoneMatch string
		allowed                     bool
	}{
		{"GET", "/b/cold/g/1", "", true},
		{"GET", "/b/cold/g/1?versionId=1", "", false},
		{"GET", "/b/cold/private/1", "", false},
		{"GET", "/b/deploy/1", "", false},
		{"GET", "/b?list-type=2", "", false},
		{"GET", "/b/cold/g/1?tagging", "", false},
		{"DELETE", "/b/cold/1", "", false},
		{"PUT", "/b/1", "*", true},
		{"PUT", "/b/1", "", false},
	} {
		r := &role{policies: policy, calls: map[string]bool{}}
		request, response := httptest.NewRequest(row.method, row.target, nil), httptest.NewRecorder()
		request.Header.Set("Authorization", authorization("s3"))
		request.Header.Set("If-None-Match", row.ifNoneMatch)
		r.guard(http.NotFoundHandler()).ServeHTTP(response, request)
		if (response.Code != http.StatusForbidden) != row.allowed || len(r.made(row.allowed)) != 1 {
			t.Errorf("%+v: status %d, calls %v", row, response.Code, r.calls)
		}
	}
}
