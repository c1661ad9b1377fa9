// Package filecheck validates the files that the settings name, and copies of the remote ones, by
// the rules of a running server.
package filecheck

import (
	"errors"
	"fmt"

	"ursula/cmd/ursula/config"
	"ursula/core/base/textfile"
	"ursula/core/httpapi/access/signedurl"
	"ursula/core/httpapi/access/tokenfile"
	"ursula/infra/aws/remotefile"
	"ursula/infra/credentials/certificate"
	"ursula/infra/rpc/transport/nodetls"
)

// Place makes c name the copies of its remote files, and has new content checked before it replaces
// them.
func Place(c *config.Config, copies *remotefile.Copies) {
	c.PlaceFiles(copies.Path)
	copies.Check(parses(tokenfile.Parse), c.Access.Tokens)
	copies.Check(parses(c.Access.ParsePolicy), c.Access.Policy)
	copies.Check(urlKeys, c.Access.URLKey)
	copies.Check(clientTLS, c.TLS.Cert, c.TLS.Key)
	copies.Check(clusterTLS, c.Cluster.TLS.Cert, c.Cluster.TLS.Key, c.Cluster.TLS.CA)
}

// Certificates returns why clients or other servers would refuse a server with the TLS files of c.
// The files must be local.
func Certificates(c config.Config) error {
	var problems []error
	if pair := c.TLS; pair.Enabled() {
		if err := clientTLS([]string{pair.Cert, pair.Key}); err != nil {
			problems = append(problems, fmt.Errorf("tls-cert, tls-key: %w", err))
		}
	}
	if files := c.Cluster.TLS; files.Cert != "" && (c.Cluster.Enabled() || c.Edge()) {
		if err := clusterTLS([]string{files.Cert, files.Key, files.CA}); err != nil {
			problems = append(problems, fmt.Errorf("cluster-cert, cluster-key, cluster-ca: %w", err))
		}
	}
	return errors.Join(problems...)
}

func parses[T any](parse func([]byte) (T, error)) func([]string) error {
	return func(paths []string) error {
		text, err := textfile.ReadRaw(paths[0])
		if err == nil {
			_, err = parse(text)
		}
		return err
	}
}

// urlKeys accepts a file without a secret, which revokes the last one.
func urlKeys(paths []string) error {
	if err := parses(signedurl.ParseKeys)(paths); !errors.Is(err, signedurl.ErrNoSecret) {
		return err
	}
	return nil
}

func clientTLS(paths []string) error {
	pair, _, err := certificate.Pair(paths[0], paths[1])
	if err != nil {
		return err
	}
	return certificate.CheckTime(&pair)
}

func clusterTLS(paths []string) error {
	return nodetls.Files{Cert: paths[0], Key: paths[1], CA: paths[2]}.Check()
}
