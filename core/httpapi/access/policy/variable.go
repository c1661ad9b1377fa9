package policy

import (
	"strings"
	"unicode"
)

// Variables are whole segments that a place takes from a principal: "{subject}" and
// "{claims.NAME}". NAME may contain slashes.
const (
	open         = "{"
	closing      = "}"
	subject      = "{subject}"
	claimsPrefix = "{claims."
)

// controlSegment begins the paths of the server's own resources.
const controlSegment = "__ds"

func isVariable(segment string) bool {
	return segment == subject || strings.HasPrefix(segment, claimsPrefix) && strings.HasSuffix(segment, closing)
}

// segments splits a name at the slashes that are not inside a variable.
func segments(name string) (all []string) {
	for {
		inside := 0
		if strings.HasPrefix(name, claimsPrefix) {
			inside = max(strings.Index(name, closing), 0)
		}
		end := strings.IndexByte(name[inside:], '/')
		if end < 0 {
			return append(all, name)
		}
		all, name = append(all, name[:inside+end]), name[inside+end+1:]
	}
}

// resolve fills in the variables of a place. It returns false if one has no value, or a value that
// is more than the plain name of one segment.
func (p place) resolve(who *Principal) (place, bool) {
	if !strings.Contains(p.name, open) {
		return p, true
	}
	parts := segments(p.name)
	for i, segment := range parts {
		if !isVariable(segment) {
			continue
		}
		value := who.valueOf(segment)
		// The built-in bucket has the streams of all users, so it is no tenant's bucket.
		if !isPlain(value) || i == 0 && value == DefaultBucket {
			return place{}, false
		}
		parts[i] = value
	}
	p.name = strings.Join(parts, "/")
	return p, true
}

// valueOf returns the value of a variable, or "" if there is none.
func (p *Principal) valueOf(variable string) string {
	if variable == subject {
		return p.Subject
	}
	value, _ := p.Claims.Text(variable[len(claimsPrefix) : len(variable)-len(closing)])
	return value
}

// isPlain reports whether a value is one segment that has no special meaning in a name or a pattern.
// JSON decoding replaces invalid text with U+FFFD, so a value with it may be that of several principals.
func isPlain(value string) bool {
	special := func(r rune) bool { return r == '/' || r == '*' || r == unicode.ReplacementChar || r < ' ' }
	return value != "" && value != "." && value != ".." && value != controlSegment && !strings.ContainsFunc(value, special)
}
