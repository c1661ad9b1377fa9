package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"ursula/core/base/quantity"
	"ursula/infra/credentials/jwt"
)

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
		problems = append(problems, errors.New("auth-jwks-url: it is not a URL such as https://login.example.com/keys")) // its query may be secret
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
