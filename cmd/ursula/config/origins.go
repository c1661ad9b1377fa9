package config

import (
	"errors"
	"fmt"
	"strings"

	"ursula/core/httpapi"
	"ursula/core/httpapi/origins"
)

// autoOrigins is the default of cors-origin. It allows all pages if clients must authenticate,
// because a page then needs a credential. Otherwise it allows only the pages on loopback.
const autoOrigins = "auto"

// CORSOrigins lists the origins of web pages that may read and write, for httpapi.Options.Origins.
func (c Config) CORSOrigins() []string {
	if c.CORSOrigin == autoOrigins {
		if c.Access.Auth == AuthNone {
			return []string{origins.Loopback}
		}
		return []string{httpapi.AllOrigins}
	}
	items := strings.Split(c.CORSOrigin, ",")
	for i, item := range items {
		items[i] = strings.TrimSpace(item)
	}
	return items
}

// validateOrigins refuses what no browser sends as Origin.
func (c Config) validateOrigins() error {
	if strings.TrimSpace(c.CORSOrigin) == httpapi.AllOrigins || c.CORSOrigin == autoOrigins {
		if c.CORSCredentials {
			return errors.New("cors-credentials: any page could act for its visitors: name the origins in cors-origin")
		}
		return nil
	}
	for _, origin := range c.CORSOrigins() {
		if _, err := origins.Normalize(origin); errors.Is(err, origins.ErrSyntax) {
			return fmt.Errorf("cors-origin: %q is neither * or auto alone, nor an origin such as https://app.example.com or https://*.example.com", origin)
		}
	}
	return nil
}
