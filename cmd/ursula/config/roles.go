package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ursula/cmd/ursula/coldstore"
)

// onlyEdges reports whether a key does not apply to nodes.
func (k key) onlyEdges() bool { return k.name == "nodes" || k.name == "stale-reads" }

// onlyNodes reports whether a key does not apply to edges, which have no data, replicas or
// subscriptions.
func (k key) onlyNodes() bool {
	return slices.Contains([]string{
		"data", "engine", "groups", "node-id", "cluster-listen", "cluster-insecure", "peers", "replicas", "zone", "replace-after", "hot-bytes", "flush-at", "evict-at", "reject-at",
		"cold-interval", "cold-grace", "erase-within", "cold-compress", "s3-kms-key", "segment-bytes", "journal-shards", "unfit-below", "fit-above", "expiry-grace",
		"max-streams", "cache-streams", "allow-loopback-webhooks", "drill", "backup-interval", "backup-keep",
	}, k.name)
}

func keysOf(flags *pflag.FlagSet) []key {
	return slices.DeleteFunc(keys(), func(k key) bool { return flags.Lookup(k.name) == nil })
}

// Edge says whether the process is an edge and not a node.
func (c Config) Edge() bool { return c.Nodes != "" }

// NodeAddresses lists the nodes that an edge asks for its cluster.
func (c Config) NodeAddresses() []string { return strings.Split(c.Nodes, ",") }

// ErrNoNodes says that an edge was configured without nodes.
var ErrNoNodes = errors.New("nodes: an edge needs the cluster address of at least one node, host:port")

func (c Config) validateNodes() error {
	if !c.Edge() {
		return nil
	}
	var problems []error
	for _, a := range c.NodeAddresses() {
		if err := address("nodes", a); err != nil || isEphemeralPort(a) {
			problems = append(problems, fmt.Errorf("nodes: %q is not the host:port of a node", a))
		}
	}
	return errors.Join(problems...)
}

func (k key) onlyLambda() bool { return k.name == "forward" }

func (k key) forLambda() bool {
	return k.onlyLambda() || slices.Contains([]string{
		"auth", "insecure", "auth-tokens", "auth-issuer", "auth-audience", "auth-subject-claim", "auth-groups-claim", "policy", "url-key",
		"auth-jwks-url", "auth-jwks-refresh", "auth-leeway", "auth-audience-claim",
		"cold", "s3-endpoint", "s3-region", "s3-path-style", "public-url", "cache", "compress", "compress-sse", "cors-origin", "cors-credentials",
		"stale-reads", "log-level", "log-format", "otlp-endpoint", "otlp-secret", "otlp-secret-header", "trace-sample",
	}, k.name)
}

// LoadForLambda is Load for a Lambda function, which has no command line.
func LoadForLambda() (Loaded, error) {
	flags := pflag.NewFlagSet("ursula-lambda", pflag.ContinueOnError)
	addAll(flags, slices.DeleteFunc(keys(), func(k key) bool { return !k.forLambda() }))
	loaded, err := Load(flags)
	return loaded, errors.Join(err, loaded.Config.validateLambda())
}

func (c Config) validateLambda() error {
	var problems []error
	if c.Access.Auth == AuthNone && !c.Access.Insecure {
		problems = append(problems, errors.New("auth: everybody who may call the function could read all streams: "+
			"set URSULA_AUTH to tokens or jwt, or URSULA_INSECURE to true if that is meant"))
	}
	if c.Cold.Store.URL == "" {
		problems = append(problems, errors.New("cold: a Lambda function reads from the store of the nodes, such as s3://my-bucket/cold"))
	}
	for _, text := range c.forwards() {
		problems = append(problems, baseURL("forward", text, "https://streams.example.com"))
		if base, err := url.Parse(text); err == nil && strings.Trim(base.Path, "/") != "" {
			problems = append(problems, fmt.Errorf("forward: %q has a path; streams have the same paths on all servers", text))
		}
	}
	return errors.Join(problems...)
}

func (c Config) forwards() []string {
	return strings.FieldsFunc(c.Forward, func(r rune) bool { return r == ',' || r == ' ' })
}

// Forwards lists the edges and nodes that get what a Lambda function cannot answer.
func (c Config) Forwards() (bases []*url.URL) {
	for _, text := range c.forwards() {
		if base, err := url.Parse(text); err == nil { // it has passed Validate
			bases = append(bases, base)
		}
	}
	return bases
}

func storeKeys() (some []key) {
	for _, k := range keys() {
		if strings.HasPrefix(k.name, "s3-") {
			some = append(some, k)
		}
	}
	return some
}

// AddStoreFlags defines the S3 flags of `ursula serve`, for commands that open a store without a
// server.
func AddStoreFlags(flags *pflag.FlagSet) {
	shown := Default()
	addFlags(flags, storeKeys(), &shown)
}

// LoadStore describes the store at a URL. Its S3 options come from the flags of AddStoreFlags, or
// else the environment.
func LoadStore(flags *pflag.FlagSet, url string) (coldstore.Description, error) {
	c := Default()
	c.Cold.Store.URL = url
	problems := []error{c.Cold.Store.Validate()}
	for _, k := range storeKeys() {
		text := os.Getenv(k.env())
		if flag := flags.Lookup(k.name); flag.Changed {
			text = flag.Value.String()
		}
		if err := k.value(&c).Set(cmp.Or(text, k.value(&c).String())); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", k.name, err))
		}
	}
	return c.Cold.Store, errors.Join(append(problems, baseURL("s3-endpoint", c.Cold.Store.Endpoint, anEndpoint))...)
}
