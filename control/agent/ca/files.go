package ca

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"ursula/core/base/textfile"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// Secret stores a value that all nodes share, such as the list of certificate authorities.
type Secret interface {
	// Read returns the value and its version, or an error that wraps objstore.ErrNotFound.
	Read(ctx context.Context) ([]byte, objstore.Version, error)
	// Write replaces the given version, or creates the value if the version is "". The error wraps
	// objstore.ErrConflict if the current version differs.
	Write(ctx context.Context, old objstore.Version, value []byte) error
}

// Names of the files of one node, all PEM.
const (
	NodeFile    = "node.crt"
	KeyFile     = "node.key"
	TrustedFile = "ca.crt"
)

const maxFile = 1 << 20

// Files manages the TLS files of one node. `ursula serve` reloads them when they change.
type Files struct {
	FS   vfs.FS
	Dir  string
	Node string
}

var errGone = errors.New("the secret with the CA is gone, and this node has certificates of it: restore the secret")

// Refresh first renews the authorities in the secret, and then the node's TLS files, each only if
// it is due.
//
// If the secret is missing or empty, Refresh creates it with a new CA. But if the node already has
// its TLS files, the secret must have been lost, and Refresh returns an error instead.
func (f Files) Refresh(ctx context.Context, s Secret, now time.Time) error {
	all, err := f.renewAuthorities(ctx, s, now)
	if errors.Is(err, objstore.ErrConflict) {
		all, err = f.renewAuthorities(ctx, s, now) // another node wrote first: read its version
	}
	if err != nil {
		return err
	}
	// Issuing comes first, also if nothing is due: a secret that cannot sign must replace no file.
	certificate, key, err := all.Issue(pkix.Name{CommonName: f.Node}, now)
	if err != nil {
		return fmt.Errorf("the secret with the CA: %w", err)
	}
	if trusted, err := f.read(TrustedFile); err != nil {
		return err
	} else if !bytes.Equal(trusted, all.Trusted()) {
		if err := f.write(TrustedFile, all.Trusted()); err != nil {
			return err
		}
	}
	if due, err := f.due(all, now); err != nil || !due {
		return err
	}
	if err := f.write(KeyFile, key); err != nil {
		// The old certificate stays due, so the next call tries again.
		return err
	}
	return f.write(NodeFile, certificate)
}

// due reports whether the node's certificate is old, lacks its key, or is not signed by one of the
// authorities.
func (f Files) due(all Authorities, now time.Time) (bool, error) {
	certificate, err := f.read(NodeFile)
	if err != nil {
		return false, err
	}
	key, err := f.read(KeyFile)
	if err != nil {
		return false, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	return err != nil || Due(certificate, now) || !all.signed(pair.Leaf), nil
}

// Complete reports whether the node has all three TLS files: its certificate, its key and the
// trusted CA certificates.
func (f Files) Complete() bool {
	for _, name := range []string{NodeFile, KeyFile, TrustedFile} {
		if text, err := f.read(name); err != nil || text == nil {
			return false
		}
	}
	return true
}

// parseAuthorities parses the JSON list of authorities that is stored in the secret. It accepts
// several text encodings, because an operator may have restored the secret from a file.
func parseAuthorities(value []byte) (all Authorities, err error) {
	if value, err = textfile.Decode(value); err == nil {
		err = json.Unmarshal(value, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("the secret with the CA: %w", err)
	}
	return all, nil
}

// renewAuthorities reads the authorities from the secret, renews them if due, and writes back any
// change.
func (f Files) renewAuthorities(ctx context.Context, s Secret, now time.Time) (Authorities, error) {
	var all Authorities
	value, version, err := s.Read(ctx)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
	case err != nil:
		return nil, err
	default:
		if all, err = parseAuthorities(value); err != nil {
			return nil, err
		}
	}
	if len(all) == 0 && f.Complete() {
		return nil, errGone
	}
	next, changed, err := all.Renew(now)
	if err != nil || !changed {
		return next, err
	}
	text, err := json.Marshal(next)
	if err != nil {
		return nil, err
	}
	return next, s.Write(ctx, version, text)
}

// read returns the content of the named file in f.Dir. For a missing file it returns nil and no
// error.
func (f Files) read(name string) ([]byte, error) {
	text, err := vfs.ReadFile(f.FS, path.Join(f.Dir, name), maxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

func (f Files) write(name string, text []byte) error {
	return vfs.ReplaceFile(f.FS, path.Join(f.Dir, name), text)
}
