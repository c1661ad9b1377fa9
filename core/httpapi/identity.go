package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"ursula/core/stream"
)

const identityForm = `has 1 to 64 characters of A-Z, a-z, 0-9, "_" and "-"`

// parseIdentity returns the stream identity in a request header, or "" without the
// header.
func parseIdentity(head http.Header, name string) (string, error) {
	identity, found := header(head, name)
	if found && !stream.IsIdentity(identity) {
		return "", fmt.Errorf("%w: %s %s", errHeader, name, identityForm)
	}
	return identity, nil
}

// setIdentity sets the response header by which a client tells streams of the same name apart.
func setIdentity(head http.Header, info *stream.Info) {
	head[hIdentity] = []string{info.Identity()}
}

// describeCreation sets the response headers that give a stream's identity and creation time. The
// identity lets a client tell the stream from others of the same name. The creation time lets it
// tell a copy made by "ursula stream copy" from the original: both have the same identity, but the
// original's offsets are not valid in the copy.
func describeCreation(head http.Header, info *stream.Info) {
	setIdentity(head, info)
	head[hCreatedAt] = []string{time.UnixMilli(info.Created).UTC().Format("2006-01-02T15:04:05.000Z")}
}
