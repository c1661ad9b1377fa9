package httpapi

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/httpapi/origins"
)

var errOrigin = errors.New("web pages of this origin may not use this server; --cors-origin names those that may")

// originGuard refuses the requests of foreign web pages. CORS alone does not stop them: a browser
// sends some cross-origin requests without a preflight, and then only hides the response from the
// page's scripts. A client that sends neither Origin nor Sec-Fetch-Site is allowed.
type originGuard struct {
	protection *http.CrossOriginProtection // nil if all origins are allowed
	trusted    origins.Set
	reads      bool // reads are refused too, not only writes

	log    *slog.Logger
	logged rate.Sometimes // any client can cause the warning
}

// newOriginGuard allows web pages with any of these origins: the server's own, that of the public
// URL, and those in Options.Origins.
func newOriginGuard(o *Options) *originGuard {
	if slices.Contains(o.Origins, AllOrigins) {
		return &originGuard{}
	}
	return &originGuard{
		protection: http.NewCrossOriginProtection(),
		trusted:    origins.NewSet(append(slices.Clip(o.Origins), originOf(o.PublicURL))...),
		reads:      o.RefuseForeignReads,
		log:        o.Logger,
		logged:     rate.Sometimes{Interval: time.Minute},
	}
}

// originOf returns the origin of an absolute URL, and otherwise "".
func originOf(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// pageOrigin returns the origin of the page that sent r, or "" if it is unknown. A browser sends no
// Origin for an embedded image or script. The page can omit Referer, but cannot forge it.
func pageOrigin(r *http.Request) string {
	if origin, sent := header(r.Header, "Origin"); sent {
		return origin
	}
	referer, _ := header(r.Header, "Referer")
	return originOf(referer)
}

// check returns errOrigin for a request from a web page whose origin is not allowed. A link that a
// user follows to the server is allowed, because its page cannot see the response.
func (g *originGuard) check(r *http.Request) error {
	if g.protection == nil || r.Header["Origin"] == nil && r.Header["Sec-Fetch-Site"] == nil {
		return nil
	}
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	if isRead && (!g.reads || r.Header.Get("Sec-Fetch-Dest") == "document") {
		return nil
	}
	origin := pageOrigin(r)
	if g.trusted.Contains(origin) {
		return nil
	}
	asWrite := *r
	asWrite.Method = http.MethodPost // the library allows every read
	if g.protection.Check(&asWrite) == nil {
		return nil
	}
	return fmt.Errorf("origin %.100q: %w", origin, errOrigin)
}

// logForeign logs a warning if r comes from a foreign page. A browser does not show that page the
// refusal, so the log is where its developer finds the cause.
func (g *originGuard) logForeign(r *http.Request) {
	if err := g.check(r); err != nil {
		g.logged.Do(func() { g.log.Warn("a web page was refused", "error", err) })
	}
}

// setResourcePolicy tells the browser whether the page may embed the response, such as an image.
// Over plain HTTP to another host, browsers send no Sec-Fetch-Site, so check cannot refuse that.
func (g *originGuard) setResourcePolicy(response http.Header, r *http.Request) {
	const name = "Cross-Origin-Resource-Policy"
	switch {
	case !g.reads:
		response[name] = crossOrigin
	case r.Header["Referer"] != nil && r.Header["Origin"] == nil && g.trusted.Contains(pageOrigin(r)):
		response[name] = crossOrigin
		vary(response, byReferer)
	default: // does not affect a request in CORS mode
		response[name] = sameOrigin
	}
}
