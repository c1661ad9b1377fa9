package host

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"ursula/control/agent"
	"ursula/control/agent/ca"
	"ursula/core/objstore"
	"ursula/infra/aws/secrets"
	"ursula/infra/rpc/transport/nodetls"
)

// Certificates are the TLS files between nodes.
type Certificates struct {
	ca.Files
	Data   string // directory of the service, whose group may read the files
	Region string // AWS region of Secrets Manager
}

var _ agent.Certificates = Certificates{}

// Refresh implements agent.Certificates.
func (c Certificates) Refresh(ctx context.Context, name string) error {
	secret, err := openSecret(ctx, name, authoritiesFile, c.Region)
	if err == nil {
		err = c.prepare()
	}
	if err != nil {
		return err
	}
	return c.Files.Refresh(ctx, secret, time.Now())
}

// RefreshEdges implements agent.Certificates.
func (c Certificates) RefreshEdges(ctx context.Context, name, edges string) error {
	authorities, err := openSecret(ctx, name, authoritiesFile, c.Region)
	if err != nil {
		return err
	}
	secret, err := openSecret(ctx, edges, edgesFile, c.Region)
	if err != nil {
		return err
	}
	return ca.Edges{Authorities: authorities, Secret: secret, Unit: nodetls.EdgeUnit}.Refresh(ctx, time.Now())
}

// prepare creates the directory so that new files inherit the service's group.
func (c Certificates) prepare() error {
	if err := makeDir(c.Dir, 0o750); err != nil {
		return err
	}
	_, group, ok, err := owner(c.Data)
	if err != nil || !ok {
		return err
	}
	if err := os.Chown(c.Dir, -1, group); err != nil {
		return err
	}
	return os.Chmod(c.Dir, 0o750|os.ModeSetgid)
}

// Settings implements agent.Certificates.
func (c Certificates) Settings() agent.Settings {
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
	objects, err := OpenSharedDir(strings.TrimPrefix(name, "dir:"))
	return fileSecret{objects, file}, err
}

// fileSecret is a secret in a directory that all machines share.
type fileSecret struct {
	objstore.Conditional
	key string
}

const maxObject = 1 << 20

// Read implements ca.Secret.
func (o fileSecret) Read(ctx context.Context) ([]byte, objstore.Version, error) {
	return o.Conditional.Read(ctx, o.key, maxObject)
}

// Write implements ca.Secret.
func (o fileSecret) Write(ctx context.Context, old objstore.Version, value []byte) (err error) {
	if old == "" {
		_, err = o.Create(ctx, o.key, value)
	} else {
		_, err = o.Replace(ctx, o.key, old, value)
	}
	return err
}

// owner returns a file's owner. ok is false unless this process is root, since only root can change
// owners.
func owner(path string) (user, group int, ok bool, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, false, err
	}
	of, ok := info.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 {
		return 0, 0, false, nil
	}
	return int(of.Uid), int(of.Gid), true, nil
}
