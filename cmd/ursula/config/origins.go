package config

import (
	"errors"
	"fmt"
	"net/url"

	"ursula/core/httpapi"
	"ursula/core/httpapi/origins"
)

// originWarnings reports the items of cors-origin that are well-formed and allow no page. Earlier releases accepted them.
func (c Config) originWarnings() (warnings []string) {
	for _, origin := range c.CORSOrigins() {
		if _, err := origins.Normalize(origin); err != nil && !errors.Is(err, origins.ErrSyntax) && origin != httpapi.AllOrigins {
			u, _ := url.Parse(origin) // Normalize has parsed it
			warnings = append(warnings, fmt.Sprintf("cors-origin: %q allows no page: %v", u.Redacted(), err))
		}
	}
	return warnings
}
