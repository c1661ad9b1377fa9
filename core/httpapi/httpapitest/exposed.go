package httpapitest

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// CheckExposed returns an error unless a script of an allowed origin can read all headers of a
// response, apart from those for the browser and for proxies.
func CheckExposed(header http.Header) error {
	var errs []error
	exposed := strings.Split(header.Get("Access-Control-Expose-Headers"), ", ")
	if header["Access-Control-Allow-Origin"] == nil {
		if exposed[0] != "" {
			return errors.New("headers are exposed to no origin")
		}
		return nil
	}
	for i, name := range exposed {
		exposed[i] = http.CanonicalHeaderKey(name)
	}
	// Browsers always expose the first three.
	exposed = append(exposed, "Cache-Control", "Content-Length", "Content-Type",
		"Connection", "Content-Security-Policy", "Cross-Origin-Resource-Policy", "Referrer-Policy", "Warning",
		"X-Accel-Buffering", "X-Content-Type-Options")
	for name := range header {
		if !slices.Contains(exposed, name) && !strings.HasPrefix(name, "Access-Control-") {
			errs = append(errs, fmt.Errorf("%s is not exposed", name))
		}
	}
	return errors.Join(errs...)
}
