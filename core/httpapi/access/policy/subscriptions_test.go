package policy

import (
	"slices"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
)

func TestVariablesInSubscriptionIDs(t *testing.T) {
	for _, c := range []struct{ pattern, subject, want string }{
		{"jobs-*", "a", "jobs-*"},
		{"{subject}", "a:b", "a:b"},
		{"{subject}:*", "a-1", "a-1:*"},
		{"{subject}:*", "a:b", ""},
		{"{subject}", "*", ""},
		{"{claims.missing}:*", "a", ""},
	} {
		got, ok := resolveIDPattern(c.pattern, &Principal{Subject: c.subject})
		if err := checkIDPattern(c.pattern); err != nil || ok != (c.want != "") || ok && got != c.want {
			t.Errorf("%+v: %q, %v, %v", c, got, ok, err)
		}
	}
	for _, pattern := range []string{"{subject}*", "jobs-{subject}", "{subject}:{claims.tenant}", "{claims.tenant"} {
		rules, err := Parse([]byte("[[allow]]\nsubject = '*'\nsubscriptions = ['" + pattern + "']"))
		if err != nil {
			t.Fatalf("release 0.2 accepts %q: %v", pattern, err)
		}
		ids := rules.Grants(&Principal{Subject: "a"}).Subscriptions(DefaultBucket)
		if len(rules.Warnings()) != 1 || len(ids) != 1 || ids[0] != pattern {
			t.Errorf("%q gives the ids %q, with the warnings %q", pattern, ids, rules.Warnings())
		}
	}
}

func TestSubscriptionsOfBuckets(t *testing.T) {
	buckets := []string{DefaultBucket, "acme", "other"}
	for _, c := range []struct{ rule, subject, want string }{
		{`subscriptions = "*"`, "acme", "v1"},
		{`subscriptions = "*"` + "\nbucket = 'acme'", "acme", "v1"},
		{`subscriptions = "*"` + "\nbucket = '*'", "acme", "v1"},
		{`subscriptions = "*"` + "\nbucket = '{subject}'", "acme", "v1"},
		{`may = ["read", "append", "create", "delete", "manage"]` + "\nbucket = '*'\nstreams = '**'", "acme", ""},
		{`bucket-subscriptions = "*"`, "acme", "v1"},
		{`bucket-subscriptions = "*"` + "\nbucket = '*'", "acme", "v1 acme other"},
		{`bucket-subscriptions = "*"` + "\nbucket = ['acme', 'other']", "acme", "acme other"},
		{`bucket-subscriptions = "*"` + "\nbucket = '{subject}'", "acme", "acme"},
		{`bucket-subscriptions = "*"` + "\nbucket = '{subject}'", "v1", ""},
		{`bucket-subscriptions = "*"` + "\nbucket = '{subject}'", "*", ""},
		{`bucket-subscriptions = "{subject}:*"` + "\nbucket = 'other'", "acme", "other"},
	} {
		rules, err := Parse([]byte("[[allow]]\nsubject = '*'\n" + c.rule))
		if err != nil {
			t.Fatal(err)
		}
		g := rules.Grants(&Principal{Subject: c.subject})
		for _, bucket := range buckets {
			want, list := slices.Contains(strings.Fields(c.want), bucket), bucket+"/__ds/subscriptions"
			for _, err := range []error{g.Decide(access.Scope, list), g.Decide(access.Subscribe, list), g.Decide(access.Subscribe, list+"/acme:1/claim")} {
				if (err == nil) != want {
					t.Errorf("%s\nfor %s in %s: %v", c.rule, c.subject, bucket, err)
				}
			}
		}
	}
	if _, err := Parse([]byte("[[allow]]\nsubject = '*'\nbucket-subscriptions = '{subject}*'")); err == nil {
		t.Error("an unsafe pattern is accepted")
	}
	if err := Default().Grants(&Principal{Subject: "a"}).Decide(access.Subscribe, "acme/__ds/subscriptions/s"); err != nil {
		t.Errorf("without a policy file: %v", err)
	}
}
