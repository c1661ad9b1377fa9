# The benchmarks, and the programs that they need. integration/bench/README.md describes their parts.

SERVERS_DIR := integration/bench/servers
RUST_PEER_VERSION := 0.1.5
RUST_PEER := $(SERVERS_DIR)/durable-streams-$(RUST_PEER_VERSION)/bin/durable-streams-server
TONBO_VERSION := 0.11.5
TONBO := $(SERVERS_DIR)/ursula-$(TONBO_VERSION)/bin/ursula
BENCH := integration/bench/run.sh
ELECTRIC := $(if $(shell command -v cargo),$(RUST_PEER))

# needed prints its second argument if PARTS has a part that matches the first.
needed = $(if $(filter $(1),$(or $(PARTS),default)),$(2))

.PHONY: bench bench-cluster bench-growth bench-cold bench-idle bench-follow bench-edge bench-turns
bench: build bin/soak bin/tokens s3-server $(call needed,default goals tokens one-group %jetstream floor,bin/nats-server) \
    $(call needed,default goals tokens %electric reference edge edge-fanout,$(ELECTRIC)) $(call needed,reference,$(SERVERS_DIR)/node_modules/.package-lock.json) \
    $(call needed,default documents replay floor,$(SDK)/dist/index.js) $(call needed,year% forks%,bin/year) $(call needed,year%,bin/age) $(call needed,replay,bin/ursula-lambda) \
    $(call needed,tonbo,$(TONBO)) $(call needed,floor,bin/floor helm-tools) $(call needed,traffic,bin/ursula-spare-cpu)
bench: ## compare with other servers and the goals, or run only PARTS (integration/bench/README.md)
	@$(BENCH) $(PARTS)
bench-cluster: build bin/nats-server ## measure three nodes on this machine beside NATS JetStream, and compare with the goals
	@$(BENCH) $(or $(PARTS),jetstream cluster failover idle-groups)
bench-growth: build s3-server ## measure nine nodes, or NODES, beside three, and one more that joins, and compare with the goals
	@$(BENCH) growth
bench-cold: build s3-server ## measure what older bytes in S3 cost, and compare with the goals
	@$(BENCH) $(or $(PARTS:%=cold-%),cold)
bench-idle: build ## measure memory, start time and first appends with ten million idle streams, or STREAMS
	@$(BENCH) idle-streams
bench-follow: build ## compare following 1000 streams in one request with one request for each
	@$(BENCH) follow
bench-edge: build s3-server $(ELECTRIC) ## measure edges beside nodes, Electric's server and the AWS SDK, and compare with the goals
	@$(BENCH) $(or $(PARTS:%=edge-%),edge)
bench-turns: build bin/tokens ## compare this build with OLD, the path of another one, in turns of a second
	@OLD=$(or $(OLD),$(error OLD is the path of the other build)) $(BENCH) turns

.PHONY: bin/floor bin/soak bin/tokens bin/year bin/age bin/ursula-lambda bin/ursula-spare-cpu
bin/floor bin/soak bin/tokens bin/year:
	$(GO) build -o $@ ./infra/bench/$(@F)
bin/age:
	$(GO) build -o $@ ./integration/sim/age
bin/ursula-lambda:
	$(GO) build -tags lambda.norpc -o $@ ./cmd/ursula-lambda
bin/ursula-spare-cpu:
	$(GO) build -overlay integration/bench/testdata/spare-cpu.json -ldflags '-w $(LINK_VERSION)' -o $@ ./cmd/ursula

bin/nats-server: go.mod
	go build -o $@ github.com/nats-io/nats-server/v2

$(RUST_PEER):
	cargo install --quiet --locked --root $(SERVERS_DIR)/durable-streams-$(RUST_PEER_VERSION) durable-streams@$(RUST_PEER_VERSION)

# The crate has no profile. These settings are `performance`, which its own Dockerfile builds.
$(TONBO):
	RUSTC_BOOTSTRAP=1 CARGO_PROFILE_RELEASE_OPT_LEVEL=3 CARGO_PROFILE_RELEASE_LTO=thin CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 \
	    cargo install --locked --root $(SERVERS_DIR)/ursula-$(TONBO_VERSION) ursula@$(TONBO_VERSION)
