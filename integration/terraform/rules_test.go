package terraform_test

import (
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
)

// listenerRule is a rule of the load balancer's listener.
type listenerRule struct {
	Priority int
	Action   []struct {
		Target string `json:"target_group_arn"`
	}
	Condition []struct { // all of them hold, and one value of each
		QueryString       []struct{ Key, Value string } `json:"query_string"`
		HTTPHeader        []named                       `json:"http_header"`
		HTTPRequestMethod []struct{ Values []string }   `json:"http_request_method"`
		PathPattern       []struct{ Values []string }   `json:"path_pattern"`
		SourceIP          []struct{ Values []string }   `json:"source_ip"`
	}
}

type named struct {
	Name   string `json:"http_header_name"`
	Values []string
}

// fits reports whether a rule is for a request, as the load balancer's documentation has it.
func (l listenerRule) fits(r *http.Request) bool {
	for _, c := range l.Condition {
		ok := len(c.SourceIP) == 0 // nobody has the address of the only such rule
		for _, q := range c.QueryString {
			ok = ok && r.URL.Query().Has(q.Key)
		}
		for _, h := range c.HTTPHeader {
			ok = ok && matches(h.Values, r.Header.Get(h.Name))
		}
		for _, m := range c.HTTPRequestMethod {
			ok = ok && matches(m.Values, r.Method)
		}
		for _, p := range c.PathPattern {
			ok = ok && matches(p.Values, r.URL.Path)
		}
		if !ok {
			return false
		}
	}
	return true
}

func matches(patterns []string, text string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		// The wildcard of a rule also matches slashes.
		ok, err := path.Match(pattern, strings.ReplaceAll(text, "/", "."))
		return ok && err == nil
	})
}

// testRules sends requests through the rules of both modules, and of the Lambda's alone.
func testRules(t *testing.T, state []resource) {
	groups := map[string]string{}
	var both, lambda []listenerRule
	for _, r := range state {
		switch r.Type {
		case "aws_lb_target_group":
			groups[r.text("arn")] = strings.TrimPrefix(r.text("name"), "ursula")
		case "aws_lb_listener_rule":
			if strings.HasSuffix(r.Address, ".redirect") { // the listener on port 80
				continue
			}
			var l listenerRule
			if text, err := json.Marshal(r.Values); err != nil || json.Unmarshal(text, &l) != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if both = append(both, l); strings.HasPrefix(r.Address, "module.lambda") {
				lambda = append(lambda, l)
			}
		}
	}
	to := func(rules []listenerRule, r *http.Request) string {
		slices.SortFunc(rules, func(a, b listenerRule) int { return a.Priority - b.Priority })
		for _, l := range rules {
			if l.fits(r) {
				return groups[l.Action[0].Target]
			}
		}
		return ""
	}
	const nodes, edges, function = "", "-edge", "-lambda"
	for _, row := range []struct{ method, query, header, both, lambda string }{
		{"GET", "?offset=-1", "", edges, nodes},
		{"POST", "", "", edges, nodes},
		{"GET", "?offset=-1&max_bytes=1000", "", function, function},
		{"POST", "?max_bytes=1000", "", edges, nodes},
		{"GET", "?live=sse&offset=-1&max_bytes=1000", "", edges, nodes},
		{"GET", "?max_bytes=1000", "Via: 1.1 ursula-lambda", nodes, nodes},
		{"GET", "?max_bytes=1000&live=false", "", edges, nodes},
		{"GET", "?max_bytes=1000", "User-Agent: python-httpx/0.28.1", nodes, nodes},
		{"GET", "?offset=-1", "User-Agent: python-httpx/0.28.1", edges, nodes},
	} {
		for _, stream := range []string{"/v1/stream/a/b", "/docs/a", "/docs/room/a"} {
			r, err := http.NewRequestWithContext(t.Context(), row.method, "https://streams.example.com"+stream+row.query, nil)
			if err != nil {
				t.Fatal(err)
			}
			if name, value, ok := strings.Cut(row.header, ": "); ok {
				r.Header.Set(name, value)
			}
			if got := [2]string{to(both, r), to(lambda, r)}; got != [2]string{row.both, row.lambda} {
				t.Errorf("%s %s%s %s goes to %q, want %q", row.method, stream, row.query, row.header, got, [2]string{row.both, row.lambda})
			}
		}
	}
}
