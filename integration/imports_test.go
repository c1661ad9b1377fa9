package integration

import (
	"slices"
	"strings"
	"testing"
)

// rule forbids direct imports. A pattern names a package, or with a trailing
// "/..." a package and all below it.
type rule struct {
	of     string   // the packages that it binds
	bans   []string // what they must not import
	except []string // what of that they may all the same
	why    string
}

const (
	wiring   = "programs are wiring; nothing builds on them"
	part     = "a part of the node declares what it needs, and does not know the node"
	overHTTP = "it reaches servers only through the client, and shares only names and formats with them"
	shipped  = "the shipped program contains no test code"
)

// rules follow the table "may not know" of the design. They are checked by direct
// imports, for even fmt reaches time.
func rules() []rule {
	const pure = "the rules of a subscription get stored state, time and randomness as arguments"
	impure := []string{"ursula/...", "context", "sync/...", "golang.org/x/...", "math/rand/...", "crypto/rand", "os/...", "net/...", "io/...", "log/..."}
	return []rule{
		{"ursula/core/stream/...", []string{"time", "math/rand/...", "crypto/rand", "os/...", "net/...", "io/fs"}, nil,
			"the machine computes the same on every replica: time, chance and the outside come in commands"},
		{"ursula/core/stream/...", []string{"ursula/..."}, []string{"ursula/core/stream/..."},
			"the machine is the innermost package: all may know it, it knows only the bytes it holds"},
		{"ursula/core/stream/slot", []string{"ursula/...", "net/...", "time"}, nil, "which slots there are, and who has them, is arithmetic"},
		{"ursula/core/base/...", []string{"ursula/..."}, []string{"ursula/core/base/..."}, "general-purpose code knows nothing of streams"},
		{"ursula/core/base/rpc", []string{"ursula/...", "net/..."}, nil, "the registry of calls knows neither their payloads nor the network"},
		{"ursula/core/httpapi/ports", []string{"ursula/..."}, []string{"ursula/core/httpapi/..."}, "a port does not know what its handlers do"},
		{"ursula/control/cluster", []string{"ursula/edge/...", "ursula/core/objstore/...", "ursula/core/feed/...", "ursula/infra/natsd/..."}, nil,
			"the object store and the change feed attach themselves to a member"},
		{"ursula/core/base/trace/...", []string{"ursula/...", "net/..."}, []string{"ursula/core/base/trace/..."},
			"what is followed and by whom is for others to know"},
		{"ursula/core/stream/ring/...", []string{"ursula/...", "os/...", "io/fs", "net/..."}, []string{"ursula/core/stream/ring/..."},
			"the ring holds what is in memory; durability is the journal's"},
		{"ursula/core/storage/...", []string{"ursula/..."}, []string{"ursula/core/storage/...", "ursula/core/base/...", "ursula/core/stream"},
			"local storage holds bytes, and does not know the node that it serves"},
		{"ursula/core/node/datadir", []string{"ursula/..."}, []string{"ursula/core/storage/...", "ursula/core/base/...",
			"ursula/core/node/setup", "ursula/core/node/migrate", "ursula/core/stream"},
			"commands open a data directory without running its node"},
		{"ursula/core/storage/raftsnap/...", []string{"ursula/..."}, []string{"ursula/core/storage/...", "ursula/core/base/..."},
			"a Raft snapshot is bytes to its store"},
		{"ursula/core/store/...", []string{"net/...", "ursula/core/httpapi/...", "ursula/core/node/...", "ursula/core/replication/..."}, nil,
			"nodes, edges and Lambda implement the interface to streams, and HTTP is one of its callers"},
		{"ursula/core/storage/vfs/...", []string{"ursula/..."}, []string{"ursula/core/storage/vfs/...", "ursula/core/base/backoff", "ursula/core/base/bitflip", "ursula/core/base/iolock"},
			"files know no records"},
		{"ursula/core/storage/journal/...", []string{"ursula/...", "net/..."}, []string{"ursula/core/storage/journal/...", "ursula/core/storage/vfs/...", "ursula/core/base/bitflip", "ursula/core/base/iolock", "ursula/core/base/stats"},
			"the journal stores bytes of groups; Raft and streams are above it"},
		{"ursula/core/storage/raftlog/...", []string{"ursula/..."}, []string{"ursula/core/storage/raftlog/...", "ursula/core/storage/journal/...", "ursula/core/storage/vfs/...", "ursula/core/base/iolock"},
			"a Raft log does not know what its entries mean"},
		{"ursula/core/replication/...", []string{"net/http/...", "ursula/core/httpapi/..."}, nil,
			"the engines' seam lies below HTTP"},
		{"ursula/core/httpapi/access/...", []string{"ursula/..."}, []string{"ursula/core/httpapi/access/...", "ursula/core/base/textfile", "ursula/core/base/tomlfile", "ursula/core/base/quantity"},
			"nodes, edges and admin ports ask the same hook"},
		{"ursula/core/replication/election/...", []string{"ursula/..."}, []string{"ursula/core/base/ask", "ursula/core/base/dirty"},
			"failover elections go by what any replica can tell"},
		{"ursula/core/replication/raftnode", []string{"ursula/core/stream/..."}, nil, "entries and snapshots are bytes to a Raft node"},
		{"ursula/core/feed/...", []string{"net/...", "ursula/core/httpapi/..."}, nil,
			"waiters are woken by events, wherever these come from"},
		{"ursula/core/routing/...", []string{"net/...", "ursula/..."}, []string{"ursula/core/stream/...", "ursula/core/base/..."},
			"readers without a node route names too, and splits reach replicas through an interface"},
		{"ursula/core/node/replica", []string{"ursula/core/node/..."}, nil, "every part of a node reaches groups through it"},
		{"ursula/core/node/fork", []string{"ursula/core/node/..."}, []string{"ursula/core/node/replica"}, part},
		{"ursula/core/node/buckets", []string{"ursula/core/node/..."}, []string{"ursula/core/node/replica", "ursula/core/node/fork"}, part},
		{"ursula/core/storage/journal/shard/...", []string{"net/http/..."}, nil, "a shard is served by HTTP and does not speak it"},
		{"ursula/core/node/...", []string{"net/http/..."}, nil, "a node is served by HTTP and does not speak it"},
		{"ursula/core/restore", []string{"net/http/..."}, nil, "restore and recovery work on stores and data directories, without a server"},
		{"ursula/core/cold/coldobject/...", []string{"net/...", "ursula/..."}, []string{"ursula/core/cold/coldobject/...", "ursula/core/stream/...", "ursula/core/base/lru", "ursula/core/base/bitflip", "ursula/core/objstore"},
			"the cold format is read by those without Raft and without a node: the edge and Lambda"},
		{"ursula/core/cold/compaction", []string{"net/...", "ursula/..."}, []string{"ursula/core/stream"},
			"what is compacted depends on the group's state only, so that any leader goes on"},
		{"ursula/core/cold/manifest/...", []string{"net/...", "ursula/..."}, []string{"ursula/core/cold/manifest/...", "ursula/core/objstore/...",
			"ursula/core/cold/coldobject/...", "ursula/core/stream/slot", "ursula/core/base/bitflip"},
			"the manifest is read by those without Raft and without a node, and entries are bytes to it"},
		{"ursula/core/store/page/...", []string{"net/...", "ursula/..."}, []string{"ursula/core/store/page/...", "ursula/core/store/...",
			"ursula/core/stream/...", "ursula/core/cold/...", "ursula/core/cold/coldobject/...", "ursula/core/objstore/..."},
			"nodes, the edge and Lambda make their pages with the same code, and only nodes have groups"},
		{"ursula/core/cold/...", []string{"net/http/...", "ursula/core/replication/raftgroup/...", "ursula/core/replication/raftnode", "ursula/core/storage/raftlog/...", "ursula/core/storage/journal/..."}, nil,
			"flushing goes by the group's seam, whatever engine lies behind"},
		{"ursula/core/cold/...", []string{"ursula/core/node/..."}, nil, "the node wires cold storage, which declares what it needs of groups"},
		{"ursula/control/stores/...", []string{"ursula/infra/aws/...", "ursula/control/cluster/..."}, nil,
			"a migration works with any object store, on a standalone node and in a cluster"},
		{"ursula/core/objstore/...", []string{"net/http/...", "ursula/core/..."},
			[]string{"ursula/core/objstore/...", "ursula/core/storage/vfs/...", "ursula/core/base/trace/...", "ursula/core/base/ask", "ursula/core/base/backoff", "ursula/core/base/iolock", "ursula/core/base/stats"},
			"the object store's port knows keys and bytes, and not what they are for"},
		{"ursula/core/httpapi/...", []string{"ursula/core/storage/journal/...", "ursula/core/storage/raftlog/...", "ursula/core/node/...",
			"ursula/core/replication/..."}, nil,
			"the protocol is served by nodes, by the edge and by Lambda alike"},
		{"ursula/core/subscription/...", []string{"ursula/core/storage/raftlog/...", "ursula/core/storage/journal/...", "ursula/core/replication/raftgroup/...", "ursula/core/replication/raftnode"}, nil,
			"leases and generations are replicated state, by whatever engine"},
		{"ursula/core/subscription/state", append(impure, "time"), []string{"ursula/core/stream", "ursula/core/subscription/wake"}, pure},
		{"ursula/core/subscription/wake", impure, []string{"ursula/core/stream", "ursula/core/base/backoff"}, pure},
		{"ursula/core/client/...", []string{"ursula/..."}, []string{"ursula/core/client/...", "ursula/core/base/backoff", "ursula/core/base/redirect"},
			"a client knows the protocol from its document, so that it proves the server and shares no fault with it"},
		{"ursula/cmd/ursula/streamcmd/check", []string{"ursula/..."}, []string{"ursula/core/client", "ursula/core/base/backoff"},
			"like the client, a check of a server must share no fault with that server"},
		{"ursula/cmd/ursula/streamcmd/streamappend", []string{"ursula/..."},
			[]string{"ursula/core/client/...", "ursula/core/base/...", "ursula/core/stream/..."}, overHTTP},
		{"ursula/cmd/ursula/streamcmd/streamcopy", []string{"ursula/..."},
			[]string{"ursula/core/client", "ursula/core/base/...", "ursula/core/stream/...", "ursula/core/store/namespace"}, overHTTP},
		{"ursula/edge/...", []string{"ursula/core/storage/journal/...", "ursula/core/storage/raftlog/...", "ursula/core/replication/...", "ursula/core/node/..."}, nil,
			"the edge is stateless: it neither replicates nor stores"},
		{"ursula/control/...", []string{"ursula/core/stream/..."}, nil,
			"who is a member and what moves is decided without looking into streams"},
		{"ursula/core/...", []string{"ursula/infra/...", "ursula/edge/...", "ursula/control/...", "ursula/integration/..."}, nil,
			"adapters and programs depend on the core and not the other way"},
		{"ursula/cmd/...", []string{"ursula/integration/..."}, nil, shipped},
		{"ursula/control/...", []string{"ursula/integration/..."}, nil, shipped},
		{"ursula/edge/...", []string{"ursula/integration/..."}, nil, shipped},
		{"ursula/infra/...", []string{"ursula/integration/..."}, []string{"ursula/integration/lib/s3server"}, shipped},
		{"ursula/infra/bench/...", []string{"ursula/..."}, []string{"ursula/infra/bench/...", "ursula/infra/timerslack"},
			"the load generator measures any server, so it shares only a timer with this one"},
		{"ursula/core/...", []string{"ursula/cmd/..."}, nil, wiring},
		{"ursula/edge/...", []string{"ursula/cmd/..."}, nil, wiring},
		{"ursula/control/...", []string{"ursula/cmd/..."}, nil, wiring},
		{"ursula/infra/...", []string{"ursula/cmd/...", "ursula/edge/...", "ursula/control/..."}, nil,
			"an adapter knows its dependency and the port that it serves"},
		{"ursula/infra/aws/s3/...", []string{"ursula/..."}, []string{"ursula/infra/aws/s3/...", "ursula/core/objstore", "ursula/core/base/backoff",
			"ursula/infra/aws/awsconfig", "ursula/integration/lib/s3server"},
			"an object store serves its port and does not know what it keeps"},
		{"ursula/infra/otel/tracing", []string{"ursula/..."}, []string{"ursula/infra/otel/otlp", "ursula/core/base/..."},
			"the Lambda function records traces without linking the components of a node"},
		{"ursula/infra/rpc/transport/...", []string{"ursula/infra/rpc/rafttransport/..."}, nil,
			"the connections between nodes carry Raft's messages and do not know what they mean"},
		{"ursula/integration/...", []string{"ursula/..."}, []string{"ursula/integration/...", "ursula/core/client/clienttest"},
			"what proves from outside must not share code with what it proves"},
	}
}

// owners lists outside dependencies with the only packages that may import them.
func owners() map[string][]string {
	return map[string][]string{
		"github.com/hashicorp/raft":     {"ursula/core/replication/raftgroup/...", "ursula/core/replication/raftnode", "ursula/core/replication/raftseam", "ursula/core/storage/raftlog/...", "ursula/core/node/migrate", "ursula/infra/rpc/rafttransport/...", simulation},
		"github.com/hashicorp/go-hclog": {"ursula/core/replication/raftnode"},
		"github.com/hashicorp/yamux":    {"ursula/infra/rpc/transport"},
		"github.com/cockroachdb/...":    {"ursula/core/storage/index"},
		"github.com/aws/...":            {"ursula/infra/aws/awsconfig", "ursula/infra/aws/s3/...", "ursula/infra/aws/secrets/...", "ursula/infra/otel/xray", "ursula/edge/lambda", "ursula/cmd/ursula-lambda"},
		"github.com/MicahParks/...":     {"ursula/infra/credentials/jwt"},
		"github.com/pelletier/...":      {"ursula/core/base/tomlfile", "ursula/core/httpapi/access/..."},
		"github.com/nats-io/...":        {"ursula/infra/natsd/..."},
		"github.com/prometheus/...":     {"ursula/infra/otel/..."},
		"go.opentelemetry.io/...":       {"ursula/infra/otel/..."},
		"google.golang.org/...":         {"ursula/infra/otel/...", "ursula/integration/terraform"},
		"github.com/spf13/...":          {"ursula/cmd/..."},
		"github.com/coreos/...":         {"ursula/cmd/ursula"},
		"maragu.dev/...":                {"ursula/control/console"},
		"github.com/klauspost/...":      {"ursula/core/httpapi/...", "ursula/core/cold/coldobject", "ursula/integration/cluster"},
		"github.com/tidwall/...":        {"ursula/core/stream/..."},
		"github.com/anishathalye/...":   {"ursula/integration/lib/linear/..."},
		"github.com/HdrHistogram/...":   {"ursula/infra/bench/..."},
		"github.com/goreleaser/...":     {"ursula/infra/release"},
		"github.com/google/...":         {"ursula/infra/release"},
		"github.com/CycloneDX/...":      {"ursula/infra/release"},
		"github.com/getkin/...":         {"ursula/integration/memory"}, // only tests
	}
}

func matches(pattern, pkg string) bool {
	root, below := strings.CutSuffix(pattern, "/...")
	return pkg == root || below && strings.HasPrefix(pkg, root+"/")
}

func matchesAny(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, pkg) })
}

// Below integration, only simulation and the packages below it run the product in their own
// process.
const simulation = "ursula/integration/sim"

// breach returns the reason why pkg must not import imported, "" if it may.
func breach(pkg, imported string) string {
	// Any package of the product may have assertions, name feature versions and report newer
	// formats, and any but the state machine may have delay and failure points, and be paced.
	if product := !matches("ursula/integration/...", pkg); product && (imported == "ursula/core/base/formats" || imported == "ursula/core/base/feature" ||
		imported == "ursula/core/base/invariants" || (imported == "ursula/core/base/buggify" || imported == "ursula/core/base/pacer") && !matches("ursula/core/stream/...", pkg)) {
		return ""
	}
	// In these packages the client is itself under test.
	if slices.Contains([]string{"ursula/integration/contract", "ursula/integration/lambda", "ursula/integration/relays"}, pkg) &&
		imported == "ursula/core/client" {
		return ""
	}
	for _, r := range rules() {
		if matches(simulation+"/...", pkg) && r.of == "ursula/integration/..." {
			continue
		}
		if matches(r.of, pkg) && matchesAny(r.bans, imported) && !matchesAny(r.except, imported) {
			return r.why
		}
	}
	for dependency, allowed := range owners() {
		if matches(dependency, imported) && !matchesAny(allowed, pkg) {
			return "an outside dependency has few importers, so that it can be replaced: " + strings.Join(allowed, ", ")
		}
	}
	return ""
}

// TestImports checks what is built, and in integration also the tests, which are
// all that it has.
func TestImports(t *testing.T) {
	for _, file := range sourceTree(t) {
		if file.test && !matches("ursula/integration/...", file.pkg) {
			continue
		}
		for _, imported := range file.imports {
			if why := breach(file.pkg, imported); why != "" {
				t.Errorf("%s imports %s: %s", file.path, imported, why)
			}
		}
	}
}

// TestImportRulesBite plants imports that the rules must refuse, and some that
// they must not.
func TestImportRulesBite(t *testing.T) {
	for _, row := range []struct {
		pkg, imported string
		refused       bool
	}{
		{"ursula/core/stream", "time", true},
		{"ursula/core/stream", "math/rand/v2", true},
		{"ursula/core/stream", "ursula/core/replication/group", true},
		{"ursula/core/stream", "encoding/binary", false},
		{"ursula/core/stream", "ursula/core/base/invariants", false},
		{"ursula/core/stream", "ursula/core/base/buggify", true},
		{"ursula/core/stream/ring", "os", true},
		{"ursula/core/subscription/state", "time", true},
		{"ursula/core/subscription/state", "ursula/core/feed", true},
		{"ursula/core/subscription/wake", "context", true},
		{"ursula/core/base/trace", "ursula/core/replication/group", true},
		{"ursula/core/replication/group", "go.opentelemetry.io/otel/trace", true},
		{"ursula/infra/otel/oteltest", "go.opentelemetry.io/proto/otlp/trace/v1", false},
		{"ursula/core/storage/journal", "github.com/hashicorp/raft", true},
		{"ursula/core/storage/journal", "ursula/core/stream", true},
		{"ursula/core/storage/journal", "ursula/core/storage/vfs", false},
		{"ursula/core/httpapi", "github.com/hashicorp/raft", true},
		{"ursula/core/store", "ursula/core/node", true},
		{"ursula/core/storage/index", "ursula/core/node/setup", true},
		{"ursula/core/httpapi", "net/http", false},
		{"ursula/core/store/page", "ursula/core/replication/group", true},
		{"ursula/core/cold", "ursula/infra/aws/s3", true},
		{"ursula/core/cold", "github.com/aws/aws-sdk-go-v2/service/s3", true},
		{"ursula/infra/aws/s3", "github.com/aws/aws-sdk-go-v2/service/s3", false},
		{"ursula/infra/aws/s3", "ursula/core/cold", true},
		{"ursula/infra/rpc/transport", "github.com/hashicorp/raft", true},
		{"ursula/infra/rpc/transport/wire", "ursula/infra/rpc/rafttransport/message", true},
		{"ursula/infra/rpc/transport", "github.com/hashicorp/yamux", false},
		{"ursula/infra/rpc/rafttransport/message", "github.com/hashicorp/raft", false},
		{"ursula/edge/reader", "ursula/core/storage/raftlog", true},
		{"ursula/control/placement", "ursula/cmd/ursula", true},
		{"ursula/cmd/ursula", "ursula/cmd/ursula/config", false},
		{"ursula/cmd/ursula", "github.com/hashicorp/raft", true},
		{"ursula/cmd/ursula/streamcmd/check", "ursula/core/httpapi", true},
		{"ursula/cmd/ursula/streamcmd/streamcopy", "ursula/core/node", true},
		{"ursula/integration/lib/wire", "ursula/core/stream", true},
		{"ursula/integration/lib/wire", "ursula/core/client", true},
		{simulation, "ursula/cmd/ursula/server", false},
		{"ursula/integration/crash", "ursula/integration/lib/wire", false},
	} {
		if got := breach(row.pkg, row.imported) != ""; got != row.refused {
			t.Errorf("%s importing %s: refused is %v, want %v", row.pkg, row.imported, got, row.refused)
		}
	}
}
