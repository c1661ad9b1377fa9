package config

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ursula/core/cold"
	"ursula/core/httpapi"
	"ursula/core/httpapi/origins"
	"ursula/infra/aws/remotefile"
)

// warnOfIneffective adds a warning for each setting that was given and has no effect. These are not
// errors, because one file may serve several kinds of server.
func (l *Loaded) warnOfIneffective(from sources) {
	defaults := Default()
	var otherRoles []string
	for _, k := range keys() {
		flag := from.flags.Lookup(k.name)
		if flag == nil {
			if raw, origin := from.lookUp(k); raw != nil && !isDefault(k, raw) {
				otherRoles = append(otherRoles, fmt.Sprintf("%s (%s)", k.name, origin))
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
	if l.Config.Cold.Interval > cold.MaxInterval {
		l.warn("cold-interval counts as 24h, because erasure would miss its deadline with a longer one")
	}
	if len(otherRoles) > 0 {
		l.warn("%s ignores these settings: %s", role(from.flags), strings.Join(otherRoles, ", "))
	}
	l.Warnings = append(l.Warnings, l.Config.originWarnings()...)
}

func (l *Loaded) warn(format string, args ...any) {
	l.Warnings = append(l.Warnings, fmt.Sprintf(format, args...))
}

// isDefault reports whether raw is the default of k. The output of `config print` has every key, so
// a default is no reason for a warning.
func isDefault(k key, raw any) bool {
	field := k.value(new(Default()))
	before := field.String()
	return set(field, raw) == nil && field.String() == before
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

// whyIneffective returns the condition under which the other settings make a key useless, or "" if
// they do not.
func (c Config) whyIneffective(name string) string {
	is := func(names ...string) bool { return slices.Contains(names, name) }
	standalone := !c.Cluster.Enabled() && !c.Edge()
	switch {
	case strings.HasPrefix(name, "auth-") && !is("auth-tokens") && c.Access.Auth != AuthJWT:
		return "without auth jwt"
	case is("insecure") && c.Access.Auth != AuthNone:
		return "with auth " + string(c.Access.Auth) + ": clients must still authenticate"
	case is("trusted-scrapers") && c.Access.Policy == "":
		return "without policy: everybody who reaches admin-listen may read the metrics"
	case is("replicas", "zone", "replace-after", "cluster-cert", "cluster-key", "cluster-ca", "cluster-insecure") && standalone:
		return "without cluster-listen"
	case is("cluster-insecure") && c.Cluster.TLS.Cert != "":
		return "with cluster-cert: servers must still have certificates"
	case is("replicas", "replace-after", "cold-cache", "stale-reads") && !c.Cold.Store.Shared():
		return "without an s3:// store in cold"
	case strings.HasPrefix(name, "s3-") && !c.Cold.Store.Shared() && (is("s3-kms-key") || !c.hasRemoteFiles()):
		return "without an s3:// store in cold, unless objects are still moving away from one"
	case is("backup-keep") && c.Backups.Interval == 0:
		return "while backup-interval is 0"
	case is("backup-interval") && c.Drill:
		return "in a drill"
	case is("trace-sample") && !c.Traces.Enabled() && !c.Traces.NoTraces:
		return "without otlp-endpoint"
	case is("otlp-secret") && c.Traces.Endpoint+c.Traces.TracesURL+c.Traces.MetricsURL == "":
		return "without otlp-endpoint"
	case is("otlp-secret-header") && c.Traces.Secret == "":
		return "without otlp-secret"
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
	return found || remotefile.IsRemote(c.Traces.Secret)
}

// variableNames lists the environment variables that any command reads.
func variableNames() []string {
	names := []string{"URSULA_CONFIG", "URSULA_TOKEN", "URSULA_SOURCE_TOKEN", "URSULA_CONTEXT", "URSULA_ADMIN_SECRET"}
	for _, k := range keys() {
		names = append(names, k.env())
	}
	return names
}

// UnknownVariables returns a warning for each URSULA_* variable of environ that no command reads. A
// warning never contains the value, which may be a secret.
func UnknownVariables(environ []string) (warnings []string) {
	known := variableNames()
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		upper := strings.ToUpper(name)
		if !strings.HasPrefix(upper, envPrefix+"_") || value == "" || name == removedVariable || slices.Contains(known, name) || isForeign(name, value) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("unknown environment variable %+q is ignored; the nearest known name is %s",
			name, nearest(upper, known)))
	}
	slices.Sort(warnings)
	return warnings
}

// isForeign reports whether a variable belongs to the tests, or to Kubernetes, which sets several
// for each service with a name such as ursula or ursula-edge.
func isForeign(name, value string) bool {
	const (
		tests    = `^URSULA_(TEST|LEAN_LOAD)_`
		services = `_SERVICE_(HOST|PORT)$|_SERVICE_PORT_|_PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?$`
	)
	return regexp.MustCompile(tests+"|"+services).MatchString(name) ||
		strings.HasSuffix(name, "_PORT") && regexp.MustCompile(`^(tcp|udp|sctp)://`).MatchString(value)
}

// nearest returns the known name that is most similar to name: the one that shares the largest part
// of its letters with it, in order. Unlike the edit distance, this finds policy for policy-file.
func nearest(name string, known []string) (best string) {
	name = strings.TrimPrefix(name, envPrefix+"_")
	most := -1.0
	for _, candidate := range known {
		bare := strings.TrimPrefix(candidate, envPrefix+"_")
		if share := float64(commonLength(name, bare)) / float64(len(name)+len(bare)); share > most {
			best, most = candidate, share
		}
	}
	return best
}

// commonLength returns the length of the longest common subsequence of a and b.
func commonLength(a, b string) int {
	row := make([]int, len(b)+1)
	for i := range len(a) {
		diagonal := 0
		for j := range len(b) {
			if a[i] == b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], max(diagonal, row[j], row[j+1])
		}
	}
	return row[len(b)]
}

// originWarnings reports the items of cors-origin that are well-formed and allow no page, or that
// open the streams to every page.
func (c Config) originWarnings() (warnings []string) {
	if c.Access.Auth == AuthNone && slices.Equal(c.CORSOrigins(), []string{httpapi.AllOrigins}) {
		warnings = append(warnings, "cors-origin is * without auth, so every web page that a user of this server opens can read and delete all streams: "+
			"remove the setting, or name the origins of your pages")
	}
	for _, origin := range c.CORSOrigins() {
		if _, err := origins.Normalize(origin); err != nil && !errors.Is(err, origins.ErrSyntax) && origin != httpapi.AllOrigins {
			u, _ := url.Parse(origin) // Normalize has parsed it
			warnings = append(warnings, fmt.Sprintf("cors-origin: %q allows no page: %v", u.Redacted(), err))
		}
	}
	return warnings
}
