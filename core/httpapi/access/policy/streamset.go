package policy

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// DefaultBucket is the bucket of streams below /v1/stream/.
const DefaultBucket = "v1"

// treeWildcard is the last segment of a pattern that matches a path and everything below it.
const treeWildcard = "**"

// anyBucket is the bucket name of rules that apply to every bucket.
const anyBucket = "*"

// streamSet is the set of streams that a rule names. It is either one stream or, if the tree field
// is true, a path and all streams below that path.
type streamSet struct {
	name string // "bucket/path", or "bucket" for the whole bucket; the bucket may be anyBucket
	tree bool
}

// covers reports whether the set contains the named stream. If the name is a pattern with
// wildcards, covers reports whether the set contains every stream that the pattern matches.
//
// One prefix comparison works for names and patterns. The set's path has no wildcards, so if a
// pattern begins with that path, so does every stream that the pattern matches. For example, the
// set "a/**" covers the pattern "a/*/x".
func (p streamSet) covers(name string) bool {
	path := p.name
	if below, found := strings.CutPrefix(path, anyBucket); found {
		path, name = below, name[len(bucketOf(name)):]
	}
	rest, found := strings.CutPrefix(name, path)
	return found && (rest == "" || p.tree && rest[0] == '/')
}

func bucketOf(name string) string {
	bucket, _, _ := strings.Cut(name, "/")
	return bucket
}

// parseStreamSet parses one item of a rule's "streams" list. The item is a single stream ("a/b"), a
// path and everything below it ("a/b/**"), or the whole bucket ("**"). Variables such as {subject}
// are not expanded.
func parseStreamSet(bucket, text string) (streamSet, error) {
	if bucket == "" {
		bucket = DefaultBucket
	}
	path, tree := strings.CutSuffix("/"+text, "/"+treeWildcard)
	for _, segment := range segments(path)[1:] {
		if isVariable(segment) {
			continue
		}
		if segment == "" {
			return streamSet{}, fmt.Errorf("%q: no stream has an empty segment; a/** is everything below a", text)
		}
		if strings.Contains(segment, "*") {
			return streamSet{}, fmt.Errorf("%q: the only wildcard is ** as the last segment, for everything below", text)
		}
		if segment == "." || segment == ".." {
			return streamSet{}, fmt.Errorf("%q: no stream has the segment %q", text, segment)
		}
		if strings.Contains(segment, openBrace) {
			return streamSet{}, fmt.Errorf("%q: %q is neither {subject} nor {claims.NAME}", text, segment)
		}
	}
	return streamSet{bucket + path, tree}, nil
}

// The syntax of variables in a rule's stream names. A variable is "{subject}" or "{claims.NAME}",
// and is replaced by the authenticated client's value. It must be a whole path segment. NAME may
// contain slashes.
const (
	openBrace    = "{"
	closeBrace   = "}"
	subject      = "{subject}"
	claimsPrefix = "{claims."
)

// controlSegment is the path segment that is reserved for the server's own resources, such as
// subscriptions.
const controlSegment = "__ds"

func isVariable(segment string) bool {
	return segment == subject || strings.HasPrefix(segment, claimsPrefix) && strings.HasSuffix(segment, closeBrace)
}

// segments splits a name at the slashes that are not inside a variable.
func segments(name string) (all []string) {
	for {
		inside := 0
		if strings.HasPrefix(name, claimsPrefix) {
			inside = max(strings.Index(name, closeBrace), 0)
		}
		end := strings.IndexByte(name[inside:], '/')
		if end < 0 {
			return append(all, name)
		}
		all, name = append(all, name[:inside+end]), name[inside+end+1:]
	}
}

// resolve replaces the variables in the set's name, such as {subject}, with the principal's values.
// It returns false if a variable has no value, or if a value is not safe to use as one path
// segment.
func (p streamSet) resolve(who *Principal) (streamSet, bool) {
	if !strings.Contains(p.name, openBrace) {
		return p, true
	}
	parts := segments(p.name)
	for i, segment := range parts {
		if !isVariable(segment) {
			continue
		}
		value := who.valueOf(segment)
		// Refuse unsafe values. The first segment is the bucket, and a variable there must not
		// expand to the built-in bucket. Otherwise a principal whose value is "v1" would get access
		// to that bucket, which has the streams of all users.
		if !isPlain(value) || i == 0 && value == DefaultBucket {
			return streamSet{}, false
		}
		parts[i] = value
	}
	p.name = strings.Join(parts, "/")
	return p, true
}

// valueOf returns the principal's value for a variable, which is "{subject}" or "{claims.NAME}". It
// returns "" if the principal has no such value.
func (p *Principal) valueOf(variable string) string {
	if variable == subject {
		return p.Subject
	}
	value, _ := p.Claims.Text(variable[len(claimsPrefix) : len(variable)-len(closeBrace)])
	return value
}

// isPlain reports whether a variable's value is safe to insert into a stream name or a pattern: it
// must be one path segment without special meaning. Values with U+FFFD are refused too. JSON
// decoding replaces invalid text with that character, so different principals could end up with the
// same value.
func isPlain(value string) bool {
	special := func(r rune) bool { return r == '/' || r == '*' || r == unicode.ReplacementChar || r < ' ' }
	return value != "" && value != "." && value != ".." && value != controlSegment && !strings.ContainsFunc(value, special)
}

// A rule's pattern for subscription ids may begin with a variable, as in "{claims.tenant}:*". The
// character after the variable separates it from the rest of the id. If a principal's value
// contains that separator, the pattern grants nothing: otherwise tenant "a:b" would get the ids
// "a:b:*", which also belong to tenant "a".

// cutVariable splits a pattern for subscription ids into its leading variable and the rest. For
// example, "{subject}:*" yields "{subject}" and ":*". The variable is "" if the pattern does not
// begin with one.
func cutVariable(pattern string) (variable, rest string) {
	end := strings.Index(pattern, closeBrace) + len(closeBrace)
	if !isVariable(pattern[:end]) {
		return "", pattern
	}
	return pattern[:end], pattern[end:]
}

// checkIDPattern returns an error if a pattern for subscription ids has a variable that cannot be
// expanded safely. For the key "subscriptions" the error is only a warning, and the policy file
// stays valid. The pattern's variable is then matched as literal text.
func checkIDPattern(pattern string) error {
	variable, rest := cutVariable(pattern)
	switch {
	case strings.Contains(rest, openBrace):
		return errors.New("only the beginning of an id can be a variable, {subject} or {claims.NAME}")
	case variable != "" && rest == "*":
		return fmt.Errorf(`it would give "a" the ids of "ab"; put a separator after the variable, as in %q`, variable+":*")
	}
	return nil
}

// resolveIDPattern expands a pattern for subscription ids, such as "{subject}:*", with the
// principal's value for the variable. It returns false if that value is missing or unsafe to
// insert. In this example, a value with ":" is unsafe: the subject "a:b" would get ids that belong
// to the subject "a".
func resolveIDPattern(pattern string, who *Principal) (string, bool) {
	variable, rest := cutVariable(pattern)
	if variable == "" || checkIDPattern(pattern) != nil {
		return pattern, true
	}
	value := who.valueOf(variable)
	return value + rest, isPlain(value) && (rest == "" || !strings.Contains(value, rest[:1]))
}
