package policy_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/policy"
)

const rules = `
[[public]]
streams = ["news/**", "status"]

[[allow]]
subject = "backend"
may     = ["read", "append", "create", "delete"]
streams = ["**"]

[[allow]]
group   = "support"
may     = ["read"]
streams = ["chat/**"]

[[allow]]
group   = "writers"
may     = ["append"]
streams = ["chat/42", "chat/43"]

[[allow]]
claims  = { tenant = "acme", plan = "paid" }
may     = ["read", "append"]
streams = ["tenants/{claims.tenant}/**"]

[[allow]]
subject = "*"
may     = ["read", "create"]
streams = ["users/{subject}/**"]

[[allow]]
group         = "workers"
subscriptions = ["mail", "jobs-*"]

[[allow]]
group = "operators"
may   = ["administer"]
`

func parse(t *testing.T, text string) *policy.Rules {
	t.Helper()
	r, err := policy.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestDecisions(t *testing.T) {
	r := parse(t, rules)
	principals := map[string]*policy.Principal{
		"nobody":   nil,
		"backend":  {Subject: "backend"},
		"support":  {Subject: "ann", Groups: []string{"staff", "support"}},
		"writer":   {Subject: "bob", Groups: []string{"writers"}},
		"paid":     {Subject: "carl", Claims: map[string]any{"tenant": "acme", "plan": []any{"paid"}}},
		"unpaid":   {Subject: "dora", Claims: map[string]any{"tenant": "acme"}},
		"worker":   {Subject: "w", Groups: []string{"workers"}},
		"operator": {Subject: "root", Groups: []string{"operators"}},
		"slash":    {Subject: "ann/private"},
		"dots":     {Subject: ".."},
		"wildcard": {Subject: "**"},
		"nameless": {},
		"url":      {Subject: "ann", Groups: []string{"support", "operators"}, Scope: &policy.SignedScope{Stream: "chat/7", May: []string{"read"}}},
		"odd url":  {Subject: "ann", Scope: &policy.SignedScope{Stream: "chat/**", May: []string{"read"}}},
	}
	yes, denied, hidden := error(nil), access.ErrDenied, access.ErrHidden
	for _, c := range []struct {
		who, op, name string
		want          error
	}{
		{"nobody", "read", "v1/news/today", yes},
		{"nobody", "read", "v1/news", yes},
		{"nobody", "readall", "v1/news/**", yes},
		{"nobody", "append", "v1/news/today", denied},
		{"nobody", "read", "v1/newspaper", hidden},
		{"nobody", "read", "v1/status", yes},
		{"nobody", "read", "v1/status/x", hidden},
		{"nobody", "read", "v1/News/today", hidden},
		{"nobody", "read", "v2/news/today", hidden},
		{"nobody", "administer", "/metrics", denied},
		{"backend", "delete", "v1/any/thing", yes},
		{"backend", "readall", "v1/**", yes},
		{"backend", "read", "v10/x", hidden},
		{"backend", "subscribe", "v1/__ds/subscriptions/mail", denied},
		{"support", "read", "v1/chat/1/log", yes},
		{"support", "append", "v1/chat/1", denied},
		{"support", "read", "v1/chatter", hidden},
		{"support", "delete", "v1/secret", hidden},
		{"support", "create", "v1/secret", denied},
		{"support", "readall", "v1/chat/**", yes},
		{"support", "readall", "v1/chat/*/log", yes},
		{"support", "readall", "v1/**", denied},
		{"support", "readall", "v1/*/1", denied},
		{"support", "readall", "v1/**/chat", denied},
		{"writer", "append", "v1/chat/42", yes},
		{"writer", "read", "v1/chat/42", denied},
		{"writer", "append", "v1/chat/42/x", hidden},
		{"paid", "append", "v1/tenants/acme/a", yes},
		{"paid", "read", "v1/tenants/other/a", hidden},
		{"unpaid", "read", "v1/tenants/acme/a", hidden},
		{"unpaid", "create", "v1/users/dora/a", yes},
		{"unpaid", "read", "v1/users/carl/a", hidden},
		{"slash", "read", "v1/users/ann/private/a", hidden},
		{"dots", "read", "v1/users/../a", hidden},
		{"wildcard", "read", "v1/users/ann/a", hidden},
		{"nameless", "read", "v1/users//a", hidden},
		{"worker", "subscribe", "v1/__ds/subscriptions/mail", yes},
		{"worker", "subscribe", "v1/__ds/subscriptions/mail/claim", yes},
		{"worker", "subscribe", "v1/__ds/subscriptions/mails", denied},
		{"worker", "subscribe", "v1/__ds/subscriptions/jobs-7/streams/a", yes},
		{"worker", "subscribe", "v1/__ds/subscriptions/", denied},
		{"worker", "subscribe", "v1/__ds/other", denied},
		{"operator", "administer", "/v1/cluster", yes},
		{"operator", "read", "v1/chat/1", hidden},
		{"url", "read", "v1/chat/7", yes},
		{"url", "append", "v1/chat/7", denied},
		{"url", "read", "v1/chat/7/x", hidden},
		{"url", "read", "v1/chat/1", hidden},
		{"url", "readall", "v1/chat/*", denied},
		{"odd url", "read", "v1/chat/**", yes},
		{"odd url", "readall", "v1/chat/**", denied},
		{"url", "subscribe", "v1/__ds/subscriptions/mail", denied},
		{"url", "administer", "/metrics", denied},
	} {
		if got := r.Grants(principals[c.who]).Decide(access.Operation(c.op), c.name); !errors.Is(got, c.want) {
			t.Errorf("%s: %s %s: %v, want %v", c.who, c.op, c.name, got, c.want)
		}
	}
}

func TestWrongRulesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"[[alow]]\nsubject = 'a'":                                                "line 1: alow",
		"\n[[allow]]\nsubjects = 'a'":                                            "line 3: allow.subjects",
		"[[allow]]\nsubject = 7":                                                 "line 2",
		"[[allow]]\nmay = ['read']\nstreams = ['a']":                             "[[allow]] 1: nobody is named",
		"[[allow]]\nsubject = 'a'\nmay = ['write']\nstreams = ['a']":             `"write" is none of`,
		"[[allow]]\nsubject = 'a'\nmay = ['readall']\nstreams = ['a']":           `"readall" is none of`,
		"[[allow]]\nsubject = 'a'\nmay = ['read']":                               "streams is empty",
		"[[allow]]\nsubject = 'a'\nstreams = ['a']":                              "may does not say",
		"[[allow]]\nsubject = 'a'":                                               "nothing is allowed",
		"[[public]]\nstreams = ['a/*']":                                          "the only wildcard is **",
		"[[public]]\nstreams = ['a/']":                                           "a/** is everything below a",
		"[[public]]\nstreams = ['/a']":                                           "empty segment",
		"[[public]]\nstreams = ['a/../b']":                                       `no stream has the segment ".."`,
		"[[allow]]\nsubject = '*'\nmay = ['read']\nstreams = ['{sub}/**']":       "neither {subject} nor",
		"[[public]]\nstreams = ['{subject}/**']":                                 "no subject",
		"[[limit]]\nsubject = '*'":                                               "nothing is limited",
		"[[limit]]\nconcurrent = 1":                                              "[[limit]] 1: name a subject",
		"[[limit]]\nconcurrent = -1\nsubject = 'a'":                              "below zero",
		"[[public]]\nstreams = []\n[[limit]]\nsubject = '*'\npublic = true":      "[[limit]] 1: name",
		"[[public]]\nstreams = []\n[[limit]]\nsubject = 'a'\nrequests = 'a lot'": "limit.requests",
	} {
		if _, err := policy.Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}

func TestLimitsFit(t *testing.T) {
	r := parse(t, `
[[limit]]
public = true
concurrent = 1
[[limit]]
subject = "*"
concurrent = 2
[[limit]]
group = "trial"
concurrent = 3
`)
	for want, who := range map[string]*policy.Principal{
		"1": nil, "2": {Subject: "a"}, "23": {Subject: "a", Groups: []string{"trial"}},
	} {
		got := ""
		for _, l := range r.Limits(who) {
			got += string(rune('0' + l.Concurrent))
		}
		if got != want {
			t.Errorf("%+v: %s, want %s", who, got, want)
		}
	}
}

func TestTheDocumentedFileIsValid(t *testing.T) {
	for page, kind := range map[string]policy.Kind{"docs/operate/access.md": policy.FileToken, "docs/reference/access.md": policy.JWT} {
		text, err := os.ReadFile("../../../../" + page)
		if err != nil {
			t.Fatal(err)
		}
		_, example, _ := strings.Cut(string(text), "```toml\n")
		example, _, _ = strings.Cut(example, "```")
		r := parse(t, example)
		if err := r.CheckKinds(); err != nil {
			t.Errorf("%s: %v", page, err)
		}
		if err := r.Grants(&policy.Principal{Kind: kind, Subject: "ann"}).Decide(access.Append, "v1/users/ann/notes"); err != nil {
			t.Errorf("%s: a user's own tree: %v", page, err)
		}
	}
}
