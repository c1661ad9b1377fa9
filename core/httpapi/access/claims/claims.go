// Package claims reads the claims of a JWT: their values as text, and the period in which the
// token is valid.
//
// Numbers keep all their digits, because they identify users and tenants. The package does not
// verify signatures, and does not know what a claim permits.
package claims

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/json"
)

// Set is the payload of a JWT.
type Set map[string]any

// ErrPayload is the error of Parse. Its text completes a sentence that begins with "the token".
var ErrPayload = errors.New("has a payload that is not a JSON object with unique names")

// Parse decodes a payload.
func Parse(payload []byte) (Set, error) {
	var s map[string]any
	// Unlike encoding/json, this decoder rejects duplicate names.
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.SetNumberType(json.UnmarshalJSONNumber)
	if decoder.Decode(&s) != nil || s == nil {
		return nil, ErrPayload
	}
	return s, nil
}

// UnmarshalJSON implements json.Unmarshaler by calling Parse.
func (s *Set) UnmarshalJSON(payload []byte) (err error) {
	*s, err = Parse(payload)
	return err
}

// find returns the value of a claim. A dot in the name may be part of a key, or may separate the
// keys of nested objects. So "a.b" matches both {"a.b": 1} and {"a": {"b": 1}}. find first tries
// the whole name as a key. Then it tries splitting the name at each dot, from left to right, and
// returns the first value that it finds.
func find(object map[string]any, name string) (any, bool) {
	if value, found := object[name]; found {
		return value, true
	}
	for i := range len(name) {
		if name[i] != '.' {
			continue
		}
		if inner, isObject := object[name[:i]].(map[string]any); isObject {
			if value, found := find(inner, name[i+1:]); found {
				return value, true
			}
		}
	}
	return nil, false
}

// Texts returns the value of a claim, or the values of a list, as text. It omits values other than
// strings, numbers and booleans. Dots in the name may separate the keys of nested objects.
func (s Set) Texts(name string) []string {
	value, _ := find(s, name)
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	var texts []string
	for _, item := range list {
		if text, ok := text(item); ok {
			texts = append(texts, text)
		}
	}
	return texts
}

// Text returns a claim's value as text. It returns false unless the claim has exactly one value.
func (s Set) Text(name string) (string, bool) {
	if texts := s.Texts(name); len(texts) == 1 {
		return texts[0], true
	}
	return "", false
}

// isScope reports whether the named claim holds OAuth scopes, which may be written as one string
// with spaces between them. These claims are "scope" (RFC 8693) and "scp" (Microsoft Entra).
func isScope(name string) bool { return name == "scope" || name == "scp" }

func words(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ' ' })
}

// Members returns a claim's values as text, like Texts. In a scope claim (see isScope), it also
// splits each value at spaces and adds the parts. For example, "read write" yields "read write",
// "read" and "write".
func (s Set) Members(name string) []string {
	members := s.Texts(name)
	if isScope(name) {
		for _, text := range members {
			if strings.Contains(text, " ") {
				members = append(members, words(text)...)
			}
		}
	}
	return members
}

// Has reports whether a claim equals the given value, or is a list that contains it. If the claim
// holds OAuth scopes (see isScope), the value may list several scopes, separated by spaces. The
// claim must then have all of them.
func (s Set) Has(name, value string) bool {
	members, wanted := s.Members(name), []string{value}
	if scopes := words(value); isScope(name) && len(scopes) > 0 {
		wanted = scopes
	}
	return !slices.ContainsFunc(wanted, func(w string) bool { return !slices.Contains(members, w) })
}

func text(value any) (string, bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case json.Number:
		return decimal(string(v)), true
	}
	return "", false
}

// maxExponent limits the numbers that the function decimal converts: both the exponent and the
// length of the text must be at most this value. Without the limit, a short number such as
// 1e999999999 would expand to a huge string.
const maxExponent = 400

// decimal returns the canonical text of a JSON number: its exact value, without an exponent and
// without trailing zeros in the fraction. So a claim identifies the same user whether it is written
// as 42, 42.0 or 4.2e1.
func decimal(number string) string {
	if !strings.ContainsAny(number, ".eE") || len(number) > maxExponent {
		return number
	}
	if _, power, found := strings.Cut(strings.ToLower(number), "e"); found {
		if n, err := strconv.Atoi(power); err != nil || n > maxExponent || n < -maxExponent {
			return number
		}
	}
	exact, ok := new(big.Rat).SetString(number)
	if !ok {
		return number
	}
	digits, _ := exact.FloatPrec()
	return exact.FloatString(digits)
}

// millisecondsFrom detects a time claim that was wrongly written in milliseconds instead of
// seconds. A claim with this value or a higher one is rejected. The value separates the two units
// safely:
//   - As milliseconds it is in the year 2001, so every current time in milliseconds is above it.
//   - As seconds it is in the year 33658, so even an expiry in the year 9999 is below it.
const millisecondsFrom = 1e12

var errNoExpiry = errors.New("lacks the claim exp")

// time parses the named claim as a JWT NumericDate (seconds since 1970), and drops any fraction of
// a second. found is false if the claim is missing or null.
func (s Set) time(name string) (t time.Time, found bool, err error) {
	if s[name] == nil {
		return t, false, nil
	}
	number, _ := s[name].(json.Number)
	seconds, err := number.Float64()
	switch {
	case err != nil || seconds < 0:
		return t, true, fmt.Errorf("has a claim %s that is not a number of seconds since 1970", name)
	case seconds >= millisecondsFrom:
		return t, true, fmt.Errorf("has %s %.32s, which looks like milliseconds: it must be in seconds since 1970", name, number)
	}
	return time.Unix(int64(seconds), 0), true, nil
}

// Until returns when a token expires: its claim exp plus leeway for clock skew. It fails if that
// time has passed, or if the token is not valid yet according to one of the given start claims,
// such as nbf. The error text completes a sentence that begins with "the token".
func (s Set) Until(now time.Time, leeway time.Duration, starts ...string) (time.Time, error) {
	expiry, found, err := s.time("exp")
	switch {
	case err != nil:
		return time.Time{}, err
	case !found:
		return time.Time{}, errNoExpiry
	case !now.Before(expiry.Add(leeway)):
		return time.Time{}, fmt.Errorf("has expired: %s", Times("exp", expiry, now))
	}
	for _, name := range starts {
		start, found, err := s.time(name)
		if err != nil {
			return time.Time{}, err
		}
		if found && now.Add(leeway).Before(start) {
			return time.Time{}, fmt.Errorf("is not valid yet: %s", Times(name, start, now))
		}
	}
	return expiry.Add(leeway), nil
}

// Times returns text for an error message that compares a time in a credential, t, with the
// server's time. The name says which of the credential's times t is, such as "exp".
func Times(name string, t, now time.Time) string {
	return fmt.Sprintf("%s is %s, and the server's time is %s", name, t.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
}

// Form describes what kind of JWT a token is, for an error message, or returns "" if it does not
// look like one. The result contains nothing of the token but its algorithm.
func Form(token string) string {
	if !strings.HasPrefix(token, "eyJ") { // {" in base64
		return ""
	}
	const damaged = "a damaged JWT"
	parts := strings.Split(token, ".")
	text, _ := base64.RawURLEncoding.DecodeString(parts[0])
	header, err := Parse(text)
	switch {
	case err != nil:
		return damaged
	case header["enc"] != nil:
		return "an encrypted JWT"
	case len(parts) != 3:
		return damaged
	}
	for _, part := range parts {
		if _, err := base64.RawURLEncoding.DecodeString(part); err != nil {
			return damaged
		}
	}
	return "a JWT with the algorithm " + Quote(header.Texts("alg")...)
}

// Limits on the output of Quote.
const (
	maxQuotedBytes  = 200
	maxQuotedValues = 4
)

// Quote formats untrusted values for a message. The result is short and printable ASCII. Without
// values it is "missing".
func Quote(values ...string) string {
	if len(values) == 0 {
		return "missing"
	}
	var quoted []string
	for i, value := range values {
		if i == maxQuotedValues {
			quoted = append(quoted, "...")
			break
		}
		if len(value) > maxQuotedBytes {
			value = value[:maxQuotedBytes] + "..."
		}
		quoted = append(quoted, strconv.QuoteToASCII(value))
	}
	return strings.Join(quoted, ", ")
}
