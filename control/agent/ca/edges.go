package ca

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"time"

	"ursula/core/objstore"
)

// Edges manages the one certificate that all edge servers of a cluster share. That certificate is
// kept in its own secret, apart from the CA, so an edge never sees an authority's key. The
// certificate does not let an edge act as a node.
type Edges struct {
	Authorities Secret // the secret with the CA, which Files.Refresh maintains
	// Secret is the edges' secret, in PEM: their certificate, its key, and the authorities'
	// certificates.
	Secret Secret
	Unit   string // the organizational unit by which nodes recognize edges
}

// Refresh writes a new edge certificate to e.Secret if there is none, the current one is due for
// renewal or lacks its key, or the list of authorities has changed.
func (e Edges) Refresh(ctx context.Context, now time.Time) error {
	value, _, err := e.Authorities.Read(ctx)
	if err != nil {
		return err
	}
	all, err := parseAuthorities(value)
	if err != nil {
		return err
	}
	current, version, err := e.Secret.Read(ctx)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	pair, err := tls.X509KeyPair(current, current)
	if err == nil && !Due(current, now) && len(pair.Certificate) == 1+len(all) && bytes.HasSuffix(current, all.Trusted()) {
		return nil
	}
	certificate, key, err := all.Issue(pkix.Name{CommonName: "edges", OrganizationalUnit: []string{e.Unit}}, now)
	if err != nil {
		return err
	}
	err = e.Secret.Write(ctx, version, slices.Concat(certificate, key, all.Trusted()))
	if errors.Is(err, objstore.ErrConflict) {
		return nil // another agent was faster
	}
	return err
}
