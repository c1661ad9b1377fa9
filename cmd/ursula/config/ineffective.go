package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"ursula/infra/aws/remotefile"
)

// warnOfIneffective adds a warning for each setting that was given and has no effect. These are not errors, because
// earlier releases started with them, and because one file may serve several kinds of server.
func (l *Loaded) warnOfIneffective(v *viper.Viper, flags *pflag.FlagSet, path string) {
	defaults := Default()
	var otherRoles []string
	for _, k := range keys() {
		flag := flags.Lookup(k.name)
		if flag == nil {
			if given, ok := givenWithoutFlag(k, v, flags); ok {
				otherRoles = append(otherRoles, fmt.Sprintf("%s (%s)", given.name, origin(given, v, flags, path)))
			}
			continue
		}
		if list, ok := flag.Value.(*listFlag); ok && len(slices.Compact(list.given)) > 1 {
			l.warn("--%s is given several times, and only the last one counts: separate the items with commas", k.name)
		}
		if why := l.Config.whyIneffective(k.name); why != "" && k.value(&l.Config).String() != k.value(&defaults).String() {
			l.warn("%s (%s) has no effect %s", k.name, l.origins[k.name], why)
		}
	}
	if a := &l.Config.Access; a.splitsName() {
		l.warn("auth-audience is split at its commas, and each part is accepted: if it is one audience, write [%q]", a.Audience)
	}
	if len(otherRoles) > 0 {
		l.warn("%s ignores these settings: %s", role(flags), strings.Join(otherRoles, ", "))
	}
	l.Warnings = append(l.Warnings, l.Config.originWarnings()...)
}

func (l *Loaded) warn(format string, args ...any) {
	l.Warnings = append(l.Warnings, fmt.Sprintf(format, args...))
}

// givenWithoutFlag returns k under the name with which the environment or the file changes it from its default.
// The output of `config print` has every key, so a default value does not count.
func givenWithoutFlag(k key, v *viper.Viper, flags *pflag.FlagSet) (key, bool) {
	for _, named := range []key{k, k.former()} {
		raw, weight := lookUp(named, v, flags)
		scratch := Default()
		field := named.value(&scratch)
		if before := field.String(); weight > 0 && (set(field, raw) != nil || field.String() != before) {
			return named, true
		}
	}
	return k, false
}

// role names the kind of server that has these flags.
func role(flags *pflag.FlagSet) string {
	switch {
	case flags.Lookup("forward") != nil:
		return "a Lambda function"
	case flags.Lookup("nodes") != nil:
		return "an edge"
	}
	return "a node"
}

// whyIneffective returns the condition under which the other settings make a key useless, or "" if they do not.
func (c Config) whyIneffective(name string) string {
	is := func(names ...string) bool { return slices.Contains(names, name) }
	standalone := !c.Cluster.Enabled() && !c.Edge()
	switch {
	case strings.HasPrefix(name, "auth-") && !is("auth-tokens") && c.Access.Auth != AuthJWT:
		return "without auth jwt"
	case is("insecure") && c.Access.Auth != AuthNone:
		return "with auth " + string(c.Access.Auth) + ": clients must still authenticate"
	case is("replicas", "zone", "replace-after", "cluster-cert", "cluster-key", "cluster-ca") && standalone:
		return "without cluster-listen"
	case is("replicas", "replace-after", "cold-cache", "stale-reads") && !c.Cold.Store.Shared():
		return "without an s3:// store in cold"
	case strings.HasPrefix(name, "s3-") && !c.Cold.Store.Shared() && (is("s3-kms-key") || !c.hasRemoteFiles()):
		return "without an s3:// store in cold, unless objects are still moving away from one"
	case is("trace-sample") && !c.Traces.Enabled() && !c.Traces.NoTraces:
		return "without otlp-endpoint"
	case is("console") && c.Console == ConsoleAdmin && !c.ConsoleAtAdmin():
		return "without auth or insecure, because other hosts can reach admin-listen"
	case is("sse-heartbeat") && c.SSEHeartbeat >= c.SSERotate:
		return "unless it is shorter than sse-rotate, which ends the connection first"
	}
	return ""
}

func (c Config) hasRemoteFiles() (found bool) {
	c.PlaceFiles(func(path string) string {
		found = found || remotefile.IsRemote(path)
		return path
	})
	return found
}
