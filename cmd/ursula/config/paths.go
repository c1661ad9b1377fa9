package config

import (
	"errors"
	"fmt"

	"ursula/cmd/ursula/usage"
)

func (c Config) validatePaths() error {
	var problems []error
	for _, setting := range []struct{ key, path string }{
		{"data", c.Data}, {"cold", c.Cold.Store.URL}, {"tls-cert", c.TLS.Cert}, {"tls-key", c.TLS.Key},
		{"auth-tokens", c.Access.Tokens}, {"policy", c.Access.Policy}, {"url-key", c.Access.URLKey},
		{"cluster-cert", c.Cluster.TLS.Cert}, {"cluster-key", c.Cluster.TLS.Key}, {"cluster-ca", c.Cluster.TLS.CA},
		{"otlp-secret", c.Traces.Secret},
	} {
		if err := usage.CheckPath(setting.path); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", setting.key, err))
		}
	}
	return errors.Join(problems...)
}
