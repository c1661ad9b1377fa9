package policy

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"ursula/core/base/textfile"
	"ursula/core/base/tomlfile"
	"ursula/core/httpapi/access"
)

type file struct {
	Public []Public `toml:"public"`
	Allow  []Allow  `toml:"allow"`
	Limit  []Limit  `toml:"limit"`
}

// Parse parses a policy file. If several rules are invalid, the returned error describes up to
// maxProblems of them.
func Parse(text []byte) (*Rules, error) {
	f, numbers, err := DecodeLists[file](text, Lists{
		Items:        []string{"may", "streams", "subscriptions", "bucket-subscriptions"},
		Alternatives: []string{"credential", "subject", "group", "bucket"},
	})
	if err != nil {
		return nil, err
	}
	var written map[string]any
	if err := tomlfile.Decode(text, &written); err != nil {
		return nil, err
	}
	r := &Rules{limits: f.Limit, warnings: f.warnings(numbers)}
	// This is only a warning, because a limit grants no access.
	for _, empty := range emptyValues(written, "limit") {
		r.warnings = append(r.warnings, textfile.Abbreviate(empty.Error()))
	}
	var mistakes problems
	mistakes.add(emptyValues(written, "public")...)
	mistakes.add(emptyValues(written, "allow")...)
	decoded, _ := textfile.Decode(text) // tomlfile.Decode has checked the encoding
	(&spelling{text: decoded, mistakes: &mistakes}).check(written)
	note := func(kind string, i int, err error) {
		if err != nil {
			mistakes.add(fmt.Errorf("[[%s]] %d: %w", kind, numbers.Of(kind, i), err))
		}
	}
	for i, rule := range f.Public {
		sets, err := grants(rule.Bucket, rule.Streams, read.withPin(rule.Pin))
		if strings.Contains(strings.Join(rule.Streams, ""), openBrace) {
			err = errors.New("clients without a credential have no subject and no claims")
		}
		r.public = append(r.public, sets...)
		note("public", i, err)
	}
	for i := range f.Allow {
		checked, err := f.Allow[i].check()
		r.allow = append(r.allow, checked)
		r.administered = r.administered || checked.administer
		note("allow", i, err)
	}
	for i := range f.Limit {
		note("limit", i, f.Limit[i].Who.check())
		note("limit", i, f.Limit[i].check())
		if !f.Limit[i].hasFiniteRate() {
			f.Limit[i].Rate = 0 // a token bucket would compute with NaN
		}
	}
	return r, textfile.AbbreviateError(mistakes.err())
}

// maxBucketBytes limits the bucket of a rule, which is copied for each of the rule's streams. Names
// are much shorter, but the bucket may be a variable.
const maxBucketBytes = 256

func grants(bucket string, streams []string, may operations) (all []grant, err error) {
	if len(bucket) > maxBucketBytes {
		return nil, fmt.Errorf("bucket is longer than %d bytes", maxBucketBytes)
	}
	if len(streams) == 0 {
		return nil, errors.New(`streams is empty: "a/b" is one stream, "a/**" all below a, "**" all`)
	}
	for _, text := range streams {
		p, err := parseStreamSet(bucket, text)
		if err != nil {
			return nil, err
		}
		all = append(all, grant{p, may})
	}
	return all, nil
}

func (a *Allow) check() (rule allowRule, err error) {
	if err := a.Who.check(); err != nil {
		return rule, err
	}
	if a.Credential == SignedURL {
		return rule, errors.New("credential: a signed URL permits only what its claims say; only [[limit]] applies to it")
	}
	rule = allowRule{who: a.Who, subscriptions: a.subscriptionGrants()}
	for _, pattern := range a.BucketSubscriptions {
		if err := checkIDPattern(pattern); err != nil {
			return rule, fmt.Errorf("bucket-subscriptions: %q: %w", pattern, err)
		}
	}
	if a.isEmpty() {
		return rule, errors.New(`nobody is named: give a subject, a group, claims or a credential; subject = "*" is each valid credential`)
	}
	var may operations
	for _, word := range a.May {
		bit := operation(access.Operation(word))
		switch {
		case access.Operation(word) == access.Administer:
			rule.administer = true
		case bit == 0 || access.Operation(word) == access.ReadAll:
			return rule, fmt.Errorf("may: %q is none of read, append, create, delete, manage, administer", word)
		}
		may |= bit
	}
	switch {
	case a.Pin != nil && may&read == 0:
		err = errors.New("pin applies to the permission read, which may does not list")
	case may != 0:
		rule.streams, err = grants(a.Bucket, a.Streams, may.withPin(a.Pin))
	case len(a.Streams) > 0:
		err = errors.New("may does not say what is allowed with streams: read, append, create, delete or manage")
	case !rule.administer && len(rule.subscriptions) == 0:
		err = errors.New("may and subscriptions are empty: nothing is allowed")
	}
	return rule, err
}

func (l *Limit) check() error {
	switch {
	case l.isEmpty() != l.Public:
		return errors.New(`name a subject, a group, claims or a credential, or public = true, and not both; subject = "*" is each valid credential`)
	case l.Rate < 0 || l.Burst < 0 || l.Concurrent < 0 || l.Followed < 0:
		return errors.New("a limit is below zero")
	case l.Rate == 0 && l.Concurrent == 0 && l.Followed == 0:
		return errors.New("requests-per-second, concurrent and followed-streams are missing: nothing is limited")
	}
	return nil
}

func (l *Limit) hasFiniteRate() bool { return !math.IsNaN(l.Rate) && !math.IsInf(l.Rate, 0) }

// Warnings lists the rules that probably do not do what their author meant. They are not errors,
// so that existing policy files stay valid.
func (r *Rules) Warnings() []string { return r.warnings }

func (f *file) warnings(numbers Numbers) (all []string) {
	seen := map[string]bool{}
	note := func(wrong bool, kind string, i int, format string, args ...any) {
		if !wrong {
			return
		}
		text := fmt.Sprintf("[[%s]] %d: ", kind, numbers.Of(kind, i)) + textfile.Abbreviate(fmt.Sprintf(format, args...))
		// One TOML table may expand to many rules with the same warning.
		if !seen[text] {
			all, seen[text] = append(all, text), true
		}
	}
	joinsVariables := func(text string) bool {
		return slices.ContainsFunc(segments(text), func(segment string) bool { return strings.Count(segment, openBrace) > 1 })
	}
	isPattern := func(bucket string) bool { return bucket != anyBucket && strings.ContainsAny(bucket, openBrace+"*") }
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
			"subscriptions: bucket %q does not restrict them; they are those of the bucket %s, and bucket-subscriptions grants those of the rule's bucket", rule.Bucket, DefaultBucket)
		note(slices.Contains(rule.May, "administer") && rule.Bucket != "" && rule.Bucket != anyBucket, "allow", i,
			"bucket %q does not restrict administer, which is for the whole cluster", rule.Bucket)
	}
	for i, rule := range f.Limit {
		variable := isVariable(rule.Bucket) && !joinsVariables(rule.Bucket) && !rule.Public
		note(isPattern(rule.Bucket) && !variable, "limit", i,
			`bucket %q matches nothing: give a name, "*" or, for clients with a credential, {subject} or {claims.NAME}`, rule.Bucket)
		note(rule.Burst > 0 && rule.Rate == 0, "limit", i, "burst has no effect without requests-per-second")
		note(!rule.hasFiniteRate(), "limit", i, "requests-per-second = %v limits nothing", rule.Rate)
	}
	return all
}
