package agentcmd

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/agent"
	"ursula/control/agent/ca"
	"ursula/core/objstore"
	"ursula/infra/aws/secrets"
	"ursula/infra/rpc/transport/nodetls"
)

// certificates are the TLS files between nodes.
type certificates struct {
	ca.Files
	data   string // directory of the service, whose group may read the files
	region string // of Secrets Manager
}

var _ agent.Certificates = certificates{}

// Refresh implements agent.Certificates.
func (c certificates) Refresh(ctx context.Context, name string) error {
	secret, err := openSecret(ctx, name, authoritiesFile, c.region)
	if err == nil {
		err = c.prepare()
	}
	if err != nil {
		return err
	}
	return c.Files.Refresh(ctx, secret, time.Now())
}

// RefreshEdges implements agent.Certificates.
func (c certificates) RefreshEdges(ctx context.Context, name, edges string) error {
	authorities, err := openSecret(ctx, name, authoritiesFile, c.region)
	if err != nil {
		return err
	}
	secret, err := openSecret(ctx, edges, edgesFile, c.region)
	if err != nil {
		return err
	}
	return ca.Edges{Authorities: authorities, Secret: secret, Unit: nodetls.EdgeUnit}.Refresh(ctx, time.Now())
}

// prepare has new files belong to the group of the service.
func (c certificates) prepare() error {
	if err := os.MkdirAll(c.Dir, 0o750); err != nil {
		return err
	}
	_, group, ok, err := owner(c.data)
	if err != nil || !ok {
		return err
	}
	if err := os.Chown(c.Dir, -1, group); err != nil {
		return err
	}
	return os.Chmod(c.Dir, 0o750|os.ModeSetgid)
}

// Settings implements agent.Certificates.
func (c certificates) Settings() agent.Settings {
	return agent.Settings{
		"cluster-cert": filepath.Join(c.Dir, ca.NodeFile),
		"cluster-key":  filepath.Join(c.Dir, ca.KeyFile),
		"cluster-ca":   filepath.Join(c.Dir, ca.TrustedFile),
	}
}

// The files of secrets in a directory.
const (
	authoritiesFile = "ca.json"
	edgesFile       = "edges.pem"
)

// openSecret opens a file in dir:PATH, or a secret in Secrets Manager by its name.
func openSecret(ctx context.Context, name, file, region string) (ca.Secret, error) {
	if !strings.HasPrefix(name, "dir:") {
		return secrets.Open(ctx, name, region)
	}
	objects, err := openObjects(ctx, coldstore.Description{URL: name})
	return object{objects, file}, err
}

// object is a secret in a directory that all machines share.
type object struct {
	objstore.Conditional
	key string
}

const maxObject = 1 << 20

// Read implements ca.Secret.
func (o object) Read(ctx context.Context) ([]byte, objstore.Version, error) {
	return o.Conditional.Read(ctx, o.key, maxObject)
}

// Write implements ca.Secret.
func (o object) Write(ctx context.Context, old objstore.Version, value []byte) (err error) {
	if old == "" {
		_, err = o.Create(ctx, o.key, value)
	} else {
		_, err = o.Replace(ctx, o.key, old, value)
	}
	return err
}
