package policy

import (
	"errors"
	"fmt"
	"strings"
)

// An id pattern of a rule may begin with a variable, as in "{claims.tenant}:*". The character after the variable
// separates it from the rest of the id. A value that contains the separator gets no ids, since they could be another's.

// cutVariable splits an id pattern after the variable that it begins with. variable is "" if there is none.
func cutVariable(pattern string) (variable, rest string) {
	end := strings.Index(pattern, closing) + len(closing)
	if !isVariable(pattern[:end]) {
		return "", pattern
	}
	return pattern[:end], pattern[end:]
}

// checkIDPattern returns why the variables of a pattern cannot be filled in. Such a pattern is taken literally, as in release 070537e.
func checkIDPattern(pattern string) error {
	variable, rest := cutVariable(pattern)
	switch {
	case strings.Contains(rest, open):
		return errors.New("only the beginning of an id can be a variable, {subject} or {claims.NAME}")
	case variable != "" && rest == "*":
		return fmt.Errorf(`it would give "a" the ids of "ab"; put a separator after the variable, as in %q`, variable+":*")
	}
	return nil
}

// resolveIDPattern fills in the variable of an id pattern. It returns false if the principal has no usable value.
func resolveIDPattern(pattern string, who *Principal) (string, bool) {
	variable, rest := cutVariable(pattern)
	if variable == "" || checkIDPattern(pattern) != nil {
		return pattern, true
	}
	value := who.valueOf(variable)
	return value + rest, isPlain(value) && (rest == "" || !strings.Contains(value, rest[:1]))
}

// Subscriptions returns the ids that the principal may use, as in access.Grant.
func (g *Grants) Subscriptions() []string { return g.subscriptions }
