package admin

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/hosts"
	"ursula/core/httpapi/problem"
)

// Guard serves the requests to an admin port that policy allows. Web pages that an
// operator has open are kept away from it: Guard refuses cross-site requests and,
// against DNS rebinding, requests whose Host is neither an IP address, nor localhost,
// nor one of names.
func Guard(names []string, policy access.Policy, next http.Handler) http.Handler {
	return Protect(names, allowed(policy, next))
}

// Protect is Guard without the policy check, for a handler that does its own.
func Protect(names []string, next http.Handler) http.Handler {
	crossSite := refusal("cross-site", "web pages of other sites may not use the admin port")
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(crossSite)
	protected := protection.Handler(next)
	unknown := refusal("unknown-host", "the Host header is neither an IP address nor localhost: use one of these, or name the host in --admin-hosts")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !hosts.IsOwn(r.Host, names):
			unknown.ServeHTTP(w, r)
		case embedded(r):
			crossSite.ServeHTTP(w, r)
		default:
			protected.ServeHTTP(w, r)
		}
	})
}

func allowed(policy access.Policy, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		grant, err := policy.Allow(r, access.Administer, r.URL.Path)
		if err != nil {
			refuseAccess(w, err)
			return
		}
		defer grant.End()
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		if grant.Watch != nil { // a profile or a trace lasts as long as its client asks
			stop := grant.Watch(false, func() {
				_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
				cancel()
			})
			defer stop()
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// refuseAccess responds with the refusal of a policy.
func refuseAccess(w http.ResponseWriter, err error) {
	if errors.Is(err, access.ErrHidden) {
		problem.Write(w, errorTable.Match(errPath).Problem(errPath.Error()))
		return
	}
	rule := problem.Access(problem.Otherwise(http.StatusForbidden, "not-allowed")).Match(err)
	problem.WriteError(w, err, rule.Problem(err.Error()))
}

// embedded reports whether r is a cross-site request other than a navigation. The page could not
// read the response, but the server would do the work.
func embedded(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Site") == "cross-site" && r.Header.Get("Sec-Fetch-Mode") != "navigate"
}

func refusal(code, detail string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		problem.Write(w, problem.Problem{Status: http.StatusForbidden, Code: code, Detail: detail})
	})
}

func authorized(serve serveFunc) serveFunc {
	return func(h *handler, w http.ResponseWriter, r *http.Request) error {
		if err := h.authorize(r); err != nil {
			return err
		}
		return serve(h, w, r)
	}
}

// authorize requires the admin secret for all methods except GET and HEAD.
func (h *handler) authorize(r *http.Request) error {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	secret := h.Secret()
	if secret == "" {
		return errNotBootstrapped
	}
	given, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if subtle.ConstantTimeCompare([]byte(given), []byte(secret)) != 1 {
		if given != "" {
			return fmt.Errorf("the secret is wrong, perhaps that of another cluster or from before a restore; %w", errSecret)
		}
		return errSecret
	}
	return nil
}

// codeSecret is the code of the problem with which authorize refuses a request.
const codeSecret = "secret-needed"
