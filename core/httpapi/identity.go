package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"ursula/core/base/feature"
	"ursula/core/stream"
)

const identityForm = `has 1 to 64 characters of A-Z, a-z, 0-9, "_" and "-"`

// parseIdentity returns the stream identity (see identities) in a request header, or "" without the
// header.
func parseIdentity(head http.Header, name string) (string, error) {
	identity, found := header(head, name)
	if found && !stream.IsIdentity(identity) {
		return "", fmt.Errorf("%w: %s %s", errHeader, name, identityForm)
	}
	return identity, nil
}

// identities sets the response headers with a stream's identity, by which a client tells streams of
// the same name apart. It leaves the identity out until the cluster's feature version shows that
// every member supports it.
type identities struct {
	featureVersion func() uint64
}

// of returns a stream's identity. It returns "" while some cluster members run a release that does
// not support identities. A client could otherwise send the identity back in Stream-Identity-Match,
// which those members cannot check.
func (ids identities) of(info *stream.Info) string {
	if ids.featureVersion() < feature.Identity {
		return ""
	}
	return info.Identity()
}

func (ids identities) set(head http.Header, info *stream.Info) {
	if identity := ids.of(info); identity != "" {
		head[hIdentity] = []string{identity}
	}
}

// describeCreation sets the response headers that give a stream's identity and creation time. The
// identity lets a client tell the stream from others of the same name. The creation time lets it
// tell a copy made by "ursula stream copy" from the original: both have the same identity, but the
// original's offsets are not valid in the copy.
func (ids identities) describeCreation(head http.Header, info *stream.Info) {
	ids.set(head, info)
	head[hCreatedAt] = []string{time.UnixMilli(info.Created).UTC().Format("2006-01-02T15:04:05.000Z")}
}
