package httpapi

import (
	"net/http"
	"strings"
)

// Tokens of Stream-Extensions that say what a URL's form offers.
const (
	tokenAffinity    = "path-affinity-v1"
	tokenTransaction = "group-append-transaction-v1"
)

// advertise adds an extension to those that a response names, once.
func advertise(head http.Header, token string) {
	if known := head[hStreamExtensions]; known != nil {
		if strings.Contains(known[0], token) {
			return
		}
		token = known[0] + ", " + token
	}
	head[hStreamExtensions] = []string{token}
}

// advertisePath names the extensions of a URL's form. Errors have them, too.
func advertisePath(head http.Header, t target) {
	if t.affine {
		head[hStreamExtensions] = byAffinity
	}
	if t.part == partTransaction {
		advertise(head, tokenTransaction)
	}
}
