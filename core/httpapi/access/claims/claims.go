// Package claims reads the claims of a JWT: their values as text, and the period in which the
// token is valid.
//
// Numbers keep all their digits, because they identify users and tenants. The package does not
// verify signatures, and does not know what a claim permits.
package claims

import (
	"bytes"
	"errors"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/go-jose/go-jose/v4/json"
)

// Set is the payload of a JWT.
type Set map[string]any

// ErrPayload is the error of Parse. Its text is a predicate for "the token".
var ErrPayload = errors.New("has a payload that is not a JSON object with unique names")

// Parse decodes a payload.
func Parse(payload []byte) (Set, error) {
	var s map[string]any
	decoder := json.NewDecoder(bytes.NewReader(payload)) // unlike encoding/json, it rejects duplicate names
	decoder.SetNumberType(json.UnmarshalJSONNumber)
	if decoder.Decode(&s) != nil || s == nil {
		return nil, ErrPayload
	}
	return s, nil
}

// UnmarshalJSON implements json.Unmarshaler, as Parse does.
func (s *Set) UnmarshalJSON(payload []byte) (err error) {
	*s, err = Parse(payload)
	return err
}

// find returns the value of a claim. A dot in name is part of a key or leads into a nested
// object. A key that equals the whole name wins, then the shortest key that leads to a value.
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

// Texts returns the value of a claim, or the values of a list, as text. It leaves out what is
// not a string, a number or a boolean. Dots in name may lead into nested objects.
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

// Text returns the value of a claim that has exactly one.
func (s Set) Text(name string) (string, bool) {
	if texts := s.Texts(name); len(texts) == 1 {
		return texts[0], true
	}
	return "", false
}

// isScope reports whether a claim is a list with spaces between its values: "scope" of RFC 8693,
// or "scp" of Microsoft Entra.
func isScope(name string) bool { return name == "scope" || name == "scp" }

func words(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ' ' })
}

// Members returns the texts of a claim and, for a claim with scopes, each single scope.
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

// Has reports whether a claim has a value, alone or in a list. For a claim with scopes, value may
// name several scopes, and the claim must have all of them.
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

// maxExponent bounds the digits that a short number can expand to.
const maxExponent = 400

// decimal writes a JSON number exactly, without an exponent and without zeros at the end of its
// fraction, so that 42, 42.0 and 4.2e1 are the same identity.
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
