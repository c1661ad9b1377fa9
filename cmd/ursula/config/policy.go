package config

import (
	"fmt"
	"os"

	"ursula/core/base/textfile"
	"ursula/core/httpapi/access/policy"
)

// ParsePolicy parses a policy file, and refuses rules that are unsafe with these settings.
func (a *Access) ParsePolicy(text []byte) (*policy.Rules, error) {
	rules, err := policy.Parse(text)
	if err == nil && a.Auth == AuthJWT && a.Tokens != "" {
		err = rules.CheckKinds()
	}
	return rules, err
}

// checkPolicy returns the error with which the policy file would stop a server. It skips a file
// that is missing, because the settings may be for another machine, and a pipe, which can be read
// only once.
func (a *Access) checkPolicy() error {
	if info, err := os.Stat(a.Policy); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, err := textfile.ReadRaw(a.Policy)
	if err == nil {
		_, err = a.ParsePolicy(text)
	}
	if err != nil {
		return fmt.Errorf("policy: read %s: %w", a.Policy, err)
	}
	return nil
}
