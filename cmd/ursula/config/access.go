package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"ursula/core/base/quantity"
	"ursula/infra/credentials/jwt"
)

func (c Config) validateAccess() error {
	a := &c.Access
	problems := []error{baseURL("auth-issuer", a.Issuer, "https://login.example.com")}
	note := func(wrong bool, format string, args ...any) {
		if wrong {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	none := a.Auth == AuthNone
	note(none && !a.Insecure && !isLoopback(c.Listen), "auth: without authentication everybody who reaches %s may read and write all streams: "+
		"set --auth tokens or jwt, or --insecure if that is meant", c.Listen)
	note(none && a.Tokens+a.Policy+a.URLKey+a.Issuer != "", "auth: auth-tokens, auth-issuer, policy and url-key need --auth tokens or jwt")
	note(a.Auth == AuthTokens && a.Tokens == "", "auth-tokens: --auth tokens needs the file")
	note(a.Auth == AuthTokens && a.Issuer != "", "auth-issuer: needs --auth jwt, which also accepts auth-tokens")
	note(a.Auth == AuthJWT && a.Issuer == "", "auth-issuer: --auth jwt needs the URL of the issuer")
	note(a.Auth == AuthJWT && a.Policy == "", "policy: --auth jwt needs a policy file, or every user of the issuer could read and delete all streams: "+
		"docs/operate/identity-providers.md has examples")
	note(a.Auth == AuthJWT && a.Audience == "", "auth-audience: --auth jwt needs the audience of the tokens; "+
		"* accepts those that the issuer made for other applications, too")
	return errors.Join(append(problems, a.validateIssuer())...)
}

// isLoopback reports whether only this host reaches an address.
func isLoopback(hostPort string) bool {
	host, _, err := net.SplitHostPort(hostPort)
	if err != nil || host == "localhost" {
		return true // a wrong address is reported as such
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// Audiences lists the audiences that are accepted. The items of an array are taken as they are.
// Other text is split at commas.
func (a *Access) Audiences() []string {
	if isArray(a.Audience) {
		items, _ := parseArray(a.Audience) // validateIssuer refuses a setting without audiences
		texts, _ := itemTexts(items)
		return slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	}
	return splitList(a.Audience)
}

// splitsName reports whether commas split what looks like one distinguished name, such as
// "CN=streams,O=acme".
func (a *Access) splitsName() bool {
	parts := splitList(a.Audience)
	return !isArray(a.Audience) && len(parts) > 1 && strings.Contains(parts[0], "=")
}

// audienceList is a list that is stored as it was written, because its items may contain commas.
type audienceList struct{ field[string] }

func audiencesOf(p *string) value {
	parse := func(text string) (string, error) {
		if !isArray(text) {
			return text, nil
		}
		items, err := parseArray(text)
		if err == nil {
			_, err = itemTexts(items)
		}
		return text, err
	}
	return audienceList{field[string]{target: p, kind: listKind, parse: parse, format: func(s string) string { return s }}}
}

// setItems sets the list to the array of a file.
func (l audienceList) setItems(items []any) error {
	texts, err := itemTexts(items)
	if err != nil {
		return err
	}
	array, _ := json.Marshal(texts) // never fails, and is also TOML
	return l.Set(string(array))
}

// NoLeeway is the Leeway of an Access that allows no difference between clocks. The zero value
// stands for the default, so that an Access which does not mention it keeps the default.
const NoLeeway time.Duration = -1

const (
	defaultLeeway = 10 * time.Second
	maxLeeway     = time.Hour

	minKeysRefresh = time.Second
	maxKeysRefresh = 24 * time.Hour
)

// ClockLeeway returns how much the issuer's clock may differ from the server's.
func (a *Access) ClockLeeway() time.Duration { return max(cmp.Or(a.Leeway, defaultLeeway), 0) }

func leewayOf(p *time.Duration) value {
	parse := func(text string) (time.Duration, error) {
		d, err := durationWithin(text, 0, maxLeeway)
		return cmp.Or(d, NoLeeway), err
	}
	format := func(d time.Duration) string { return quantity.FormatDuration((&Access{Leeway: d}).ClockLeeway()) }
	return field[time.Duration]{target: p, kind: "duration", parse: parse, format: format}
}

func refreshOf(p *time.Duration) value {
	parse := func(text string) (time.Duration, error) { return durationWithin(text, minKeysRefresh, maxKeysRefresh) }
	return field[time.Duration]{target: p, kind: "duration", parse: parse, format: quantity.FormatDuration}
}

func durationWithin(text string, least, most time.Duration) (time.Duration, error) {
	d, err := quantity.ParseDuration(text)
	if err == nil && (d < least || d > most) {
		err = fmt.Errorf("%s is not between %s and %s", text, quantity.FormatDuration(least), quantity.FormatDuration(most))
	}
	return d, err
}

func (a *Access) validateIssuer() error {
	var problems []error
	if u, err := url.Parse(a.KeysURL); a.KeysURL != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "") {
		// The URL is not quoted, because its query may be secret.
		problems = append(problems, errors.New("auth-jwks-url: it is not a URL such as https://login.example.com/keys"))
	}
	if audiences := a.Audiences(); len(audiences) > 1 && slices.Contains(audiences, jwt.AnyAudience) {
		problems = append(problems, fmt.Errorf("auth-audience: %q lists audiences beside *, which accepts all", a.Audience))
	}
	if a.Auth == AuthJWT && a.Audience != "" && len(a.Audiences()) == 0 {
		problems = append(problems, fmt.Errorf("auth-audience: %q names no audience", a.Audience))
	}
	if a.KeysRefresh < 0 {
		problems = append(problems, errors.New("auth-jwks-refresh: it is negative"))
	}
	changed := a.KeysURL != "" || cmp.Or(a.AudienceClaim, "aud") != "aud" ||
		cmp.Or(a.KeysRefresh, jwt.DefaultRefresh) != jwt.DefaultRefresh || a.ClockLeeway() != defaultLeeway
	if changed && a.Auth != AuthJWT {
		problems = append(problems, errors.New("auth: auth-jwks-url, auth-jwks-refresh, auth-leeway and auth-audience-claim need --auth jwt"))
	}
	return errors.Join(problems...)
}
