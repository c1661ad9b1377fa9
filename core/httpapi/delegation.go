package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ursula/core/httpapi/access"
)

// requiredSetting is the header in which a forwarding server lists the access settings that its
// upstream must also have. A client that forges it can only get its own request rejected.
const requiredSetting = "Ursula-Required-Setting"

// delegation holds the names of this server's access settings. A forwarding server delegates
// authorization to its upstream, which knows the bucket settings. The upstream must have the same
// access settings, or forwarded requests would bypass the checks.
type delegation []string

// mark returns a copy of r for forwarding, with the requiredSetting header added.
func (d delegation) mark(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	// A client could list requiredSetting as hop-by-hop, so that the proxy strips it.
	r.Header.Del("Connection")
	for _, setting := range d {
		r.Header.Add(requiredSetting, setting)
	}
	return r
}

// check refuses a forwarded request that this server cannot authorize.
func (d delegation) check(r *http.Request) error {
	for _, line := range r.Header[requiredSetting] {
		for setting := range strings.SplitSeq(line, ",") {
			if !slices.Contains(d, strings.TrimSpace(setting)) {
				return fmt.Errorf("%w: the Lambda function has --auth or --policy, and the server that it forwards to does not: give both the same access settings", access.ErrDenied)
			}
		}
	}
	return nil
}
