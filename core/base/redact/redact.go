// Package redact removes credentials from URLs before they reach a log or a trace.
//
// It keeps only what is known to be harmless, so a credential is removed whatever its parameter is
// called. It knows the names of the protocol's query parameters, and nothing else of the server.
package redact

import (
	"regexp"
	"slices"
	"strings"
)

// Mark replaces what is removed.
const Mark = "REDACTED"

// harmless reports whether the value of a query parameter may be recorded.
func harmless(name string) bool {
	return slices.Contains([]string{
		"offset", "live", "cursor", "timeout_ms", "max_bytes", "record", "record_view", "max_records", "tail_records",
		"prefix", "after", "limit", "purge",
	}, name)
}

// maxName is the length from which a parameter's name may itself be a credential.
const maxName = 20

// Query returns a raw query with the values of the protocol's own parameters only.
func Query(query string) string {
	pairs := strings.Split(query, "&")
	for i, pair := range pairs {
		name, value, named := strings.Cut(pair, "=")
		switch {
		case pair == "" || harmless(name) && !hidesPair(value):
		case named && len(name) <= maxName && strings.Trim(value, "=") != "":
			// Require a value: without one, "=" may be Base64 padding.
			pairs[i] = name + "=" + Mark
		default:
			pairs[i] = Mark
		}
	}
	return strings.Join(pairs, "&")
}

// hidesPair reports whether a value contains another parameter, as in "offset=-1?token=...".
func hidesPair(value string) bool {
	return strings.Contains(value, "=") || strings.Contains(strings.ToUpper(value), "%3D")
}

// URL returns a URL without its user information, query and fragment. It need not be valid.
func URL(text string) string {
	if i := strings.IndexAny(text, "?#"); i >= 0 {
		text = text[:i+1] + Mark
	}
	start := 0
	if i := strings.Index(text, "://"); i >= 0 {
		start = i + len("://")
	}
	authority, _, _ := strings.Cut(text[start:], "/")
	if at := strings.LastIndexByte(authority, '@'); at >= 0 {
		text = text[:start] + Mark + text[start+at:]
	}
	return text
}

// Texts applies URL to the URLs inside texts, such as the message of a wrapped *url.Error.
type Texts struct{ urls *regexp.Regexp }

// NewTexts returns a Texts. It may be used concurrently.
func NewTexts() Texts {
	return Texts{regexp.MustCompile(`(?i)"https?://(\\.|[^"\\])*"|https?://[^\s"]+`)}
}

// Redact returns text with all its HTTP URLs redacted.
func (t Texts) Redact(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return t.urls.ReplaceAllStringFunc(text, func(found string) string {
		if found[0] == '"' {
			return `"` + URL(found[1:len(found)-1]) + `"`
		}
		return URL(found)
	})
}
