package policy

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Warnings lists the rules that probably do not do what their author meant. They are no errors,
// because earlier releases accept them.
func (r *Rules) Warnings() []string { return r.warnings }

func (f *file) warnings(numbers Numbers) (all []string) {
	note := func(wrong bool, kind string, i int, format string, args ...any) {
		if !wrong {
			return
		}
		text := fmt.Sprintf("[[%s]] %d: ", kind, numbers.Of(kind, i)) + fmt.Sprintf(format, args...)
		if !slices.Contains(all, text) { // alternatives repeat it
			all = append(all, text)
		}
	}
	joinsVariables := func(text string) bool {
		return slices.ContainsFunc(segments(text), func(segment string) bool { return strings.Count(segment, open) > 1 })
	}
	isPattern := func(bucket string) bool { return bucket != anyBucket && strings.ContainsAny(bucket, open+"*") }
	for i, rule := range f.Public {
		note(isPattern(rule.Bucket), "public", i, `bucket %q matches nothing: give a name or "*"`, rule.Bucket)
	}
	for i, rule := range f.Allow {
		variable := isVariable(rule.Bucket) && !joinsVariables(rule.Bucket)
		note(isPattern(rule.Bucket) && !variable, "allow", i,
			`bucket %q matches nothing: give a name, "*", {subject} or {claims.NAME}`, rule.Bucket)
		note(slices.ContainsFunc(rule.Streams, joinsVariables), "allow", i,
			"streams: a segment with several variables matches nothing")
		for _, pattern := range rule.Subscriptions {
			err := checkIDPattern(pattern)
			note(err != nil, "allow", i, "subscriptions: %q is taken literally: %v", pattern, err)
		}
		note(len(rule.Subscriptions) > 0 && !slices.Contains([]string{"", DefaultBucket, anyBucket}, rule.Bucket), "allow", i,
			"subscriptions: bucket %q does not restrict them; all subscriptions belong to the bucket %s", rule.Bucket, DefaultBucket)
		note(slices.Contains(rule.May, "administer") && rule.Bucket != "" && rule.Bucket != anyBucket, "allow", i,
			"bucket %q does not restrict administer, which is for the whole cluster", rule.Bucket)
	}
	for i, rule := range f.Limit {
		variable := isVariable(rule.Bucket) && !joinsVariables(rule.Bucket) && !rule.Public
		note(isPattern(rule.Bucket) && !variable, "limit", i,
			`bucket %q matches nothing: give a name, "*" or, for clients with a credential, {subject} or {claims.NAME}`, rule.Bucket)
		note(rule.Burst > 0 && rule.Rate == 0, "limit", i, "burst has no effect without requests-per-second")
		note(math.IsNaN(rule.Rate) || math.IsInf(rule.Rate, 0), "limit", i, "requests-per-second = %v limits nothing", rule.Rate)
	}
	return all
}
