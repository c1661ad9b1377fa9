package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/pflag"
)

// printedPolicy is how Loaded.TOML writes a policy that was omitted. A file with this line omits it
// too.
const printedPolicy = `policy = ""  # default`

// checkEmptyAccess refuses empty values, as from a template's unset variable, that would leave a
// setting with a default that may allow more than was meant. file is the text of the configuration
// file.
func (l *Loaded) checkEmptyAccess(flags *pflag.FlagSet, file []byte) error {
	var problems []error
	refuse := func(name, from, effect string) {
		problems = append(problems, fmt.Errorf("%s (%s): it is empty, so %s; give a value, or omit the setting if that is meant", name, from, effect))
	}
	a := &l.Config.Access
	unrestricted := a.Auth == AuthTokens && a.Policy == ""
	for _, s := range []struct {
		name, effect string
		applies      bool
		// empty means that the value is empty in a flag or the file. It is false where that is
		// invalid anyway, or grants nothing.
		empty bool
	}{
		{"auth", "clients would need no credential", !a.Insecure, false},
		{"cors-origin", "the default web pages would be allowed", true, false},
		{"policy", "every valid credential could use all streams", unrestricted, flags.Changed("policy") || !bytes.Contains(file, []byte(printedPolicy))},
		{"auth-audience-claim", "the default claim would be trusted", a.Auth == AuthJWT, a.AudienceClaim == ""},
		{"auth-subject-claim", "the default claim would be trusted", a.Auth == AuthJWT, false},
		{"auth-groups-claim", "the default claim would be trusted", a.Auth == AuthJWT, false},
	} {
		variable, given := key{name: s.name}.env(), l.origins[s.name] != "default"
		switch {
		case !s.applies:
		case given && s.empty:
			refuse(s.name, l.origins[s.name], s.effect)
		case isEmptyVariable(variable) && (!given || s.name == "policy"):
			refuse(s.name, "environment "+variable, s.effect)
		}
	}
	variable := key{name: fileFlag}.env()
	if unrestricted && filePath(flags) == "" && (flags.Changed(fileFlag) || isEmptyVariable(variable)) {
		refuse(fileFlag, "--config or "+variable, "the server would have no policy")
	}
	return errors.Join(problems...)
}

// isEmptyVariable reports whether an environment variable is set to the empty string.
func isEmptyVariable(name string) bool {
	value, set := os.LookupEnv(name)
	return set && value == ""
}
