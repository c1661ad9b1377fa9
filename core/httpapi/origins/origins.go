// Package origins matches the Origin header of a browser against the origins that an operator
// allows.
//
// An allowed origin is exact, such as https://app.example.com, or has a wildcard for subdomains of
// any depth, such as https://*.example.com. Scheme and port always match exactly. The package only
// matches origins. Its callers decide which permissions a match gives.
package origins

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/idna"
	"golang.org/x/net/publicsuffix"

	"ursula/core/httpapi/hosts"
)

const wildcard = "*."

// Loopback is an item for NewSet that stands for all pages that are served from the browser's own
// machine, on any port.
const Loopback = "loopback"

// ErrSyntax is the error for text that is not of the form scheme://host[:port].
var ErrSyntax = errors.New("not an origin")

// Normalize converts a configured origin to the form in which browsers send it: in lower case and
// Punycode, without a default port or a trailing slash. It returns ErrSyntax if text does not have
// the form of an origin. Any other error means that the origin can never match, or is unsafe to
// allow.
func Normalize(text string) (string, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Scheme == "" || u.Host == "" || u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "":
		return "", ErrSyntax
	case u.User != nil:
		return "", errors.New("an origin has no user name or password")
	}
	host, err := normalizeHost(u.Scheme, u.Hostname())
	if err != nil {
		return "", err
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil {
			return "", fmt.Errorf("port %s is above 65535", u.Port())
		}
		if isDefault := u.Scheme == "http" && port == 80 || u.Scheme == "https" && port == 443; !isDefault {
			host += ":" + strconv.FormatUint(port, 10)
		}
	}
	return u.Scheme + "://" + host, nil
}

func normalizeHost(scheme, host string) (string, error) {
	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
		return "[" + ip.String() + "]", nil
	}
	domain, wild := strings.CutPrefix(host, wildcard)
	if domain == "" || strings.Contains(domain, "*") {
		return "", errors.New("a wildcard stands for whole subdomains and comes first, as in https://*.example.com")
	}
	if scheme == "http" || scheme == "https" { // the hosts of other schemes are opaque
		var err error
		if domain, err = idna.New(idna.MapForLookup(), idna.StrictDomainName(false), idna.CheckHyphens(false)).ToASCII(domain); err != nil {
			return "", err
		}
	}
	if !wild {
		return domain, nil
	}
	return wildcard + domain, checkWildcard(strings.TrimSuffix(domain, "."))
}

// checkWildcard refuses a domain whose subdomains anybody can register, such as com or github.io.
func checkWildcard(domain string) error {
	if _, err := strconv.Atoi(domain[strings.LastIndexByte(domain, '.')+1:]); err == nil {
		return errors.New("an IP address has no subdomains")
	}
	suffix, icann := publicsuffix.PublicSuffix(domain)
	// PublicSuffix also returns a single label that is not on its list, such as "localhost" or
	// "internal". Allow those.
	if listed := icann || strings.Contains(suffix, "."); listed && suffix == domain {
		return fmt.Errorf("anybody can get a subdomain of %s: name your own domain", domain)
	}
	return nil
}

// Set is an immutable set of allowed origins. The zero value matches nothing.
type Set struct {
	exact    map[string]bool
	patterns []pattern
	loopback bool
}

// pattern is the text around a wildcard, such as "https://" and ".example.com:8443".
type pattern struct{ prefix, suffix string }

// NewSet returns the set of the allowed origins. Apart from Loopback, it leaves out those that
// Normalize refuses.
func NewSet(allowed ...string) Set {
	s := Set{exact: map[string]bool{}, loopback: slices.Contains(allowed, Loopback)}
	for _, text := range allowed {
		origin, err := Normalize(text)
		if err != nil {
			continue
		}
		if prefix, suffix, wild := strings.Cut(origin, "*"); wild {
			s.patterns = append(s.patterns, pattern{prefix, suffix})
		} else {
			s.exact[origin] = true
		}
	}
	return s
}

// Only returns the set's single origin. ok is false unless the set has exactly one origin and no
// wildcards.
func (s Set) Only() (origin string, ok bool) {
	if len(s.exact) == 1 && len(s.patterns) == 0 && !s.loopback {
		for origin := range s.exact {
			return origin, true
		}
	}
	return "", false
}

// Contains reports whether the value of an Origin header is allowed.
func (s Set) Contains(origin string) bool {
	for _, p := range s.patterns {
		rest, hasPrefix := strings.CutPrefix(origin, p.prefix)
		subdomain, hasSuffix := strings.CutSuffix(rest, p.suffix)
		if hasPrefix && hasSuffix && isSubdomain(subdomain) {
			return true
		}
	}
	return s.exact[origin] || s.loopback && isLoopback(origin)
}

func isLoopback(origin string) bool {
	scheme, host, _ := strings.Cut(origin, "://")
	if scheme != "http" && scheme != "https" {
		return false
	}
	name := hosts.Name(host)
	if hosts.IsLocalhost(name) {
		return isSubdomain(name)
	}
	ip, err := netip.ParseAddr(name)
	return err == nil && ip.IsLoopback()
}

// isSubdomain reports whether text, the part of an origin that a wildcard matched, consists of DNS
// labels only. Other characters, such as "/" or "@", could make the origin name a different host.
func isSubdomain(text string) bool {
	for label := range strings.SplitSeq(text, ".") {
		if label == "" || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return false
		}
	}
	return true
}
