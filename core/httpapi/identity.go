package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"ursula/core/stream"
)

const identityForm = `has 1 to 64 characters of A-Z, a-z, 0-9, "_" and "-"`

// parseIdentity returns the identity in a request header, or "" without the header.
func parseIdentity(head http.Header, name string) (string, error) {
	identity, found := header(head, name)
	if found && !stream.IsIdentity(identity) {
		return "", fmt.Errorf("%w: %s %s", errHeader, name, identityForm)
	}
	return identity, nil
}

// identityOf returns a stream's identity, or "" while some members of the cluster cannot enforce it.
func (h *Handler) identityOf(info *stream.Info) string {
	if h.opts.Level() < stream.IdentityLevel {
		return ""
	}
	return info.Identity()
}

func (h *Handler) setIdentity(head http.Header, info *stream.Info) {
	if identity := h.identityOf(info); identity != "" {
		head[hIdentity] = []string{identity}
	}
}

// describeCreation sets the headers that tell a stream from others of its name, and from its copies.
func (h *Handler) describeCreation(head http.Header, info *stream.Info) {
	h.setIdentity(head, info)
	head[hCreatedAt] = []string{time.UnixMilli(info.Created).UTC().Format("2006-01-02T15:04:05.000Z")}
}
