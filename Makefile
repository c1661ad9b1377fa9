# `make` prints the targets. `make test` and `make test-rest` together run all tests, and install what they need:
# Node packages by their lock files, Go tools by go.mod.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
unexport CDPATH

# The program, its tests, the tools and earlier releases are compiled alike, so that they share the build cache: without cgo,
# the path of the checkout, and debugging information, as a release is.
export CGO_ENABLED := 0
BUILD_FLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(shell go env GOFLAGS 2>/dev/null)) $(BUILD_FLAGS)

# The checkout's path may contain spaces, at which make and the shell would split it. So paths are relative, and a recipe
# that needs an absolute one gets it quoted.
quoted = '$(subst ','\'',$(1))'
absolute = $(call quoted,$(abspath $(1)))

BINARY := bin/ursula
S3_SERVER := bin/versitygw
export URSULA_TEST_S3_SERVER := $(abspath $(S3_SERVER))
export URSULA_TEST_MINIO := $(abspath bin/minio/bin/minio)
SDK := edge/sdk
NODE_DIRS := integration/conformance integration/client integration/bench/servers integration/relays integration/sessions integration/manual/api $(SDK) docs/examples
SERVERS_DIR := integration/bench/servers
RUST_PEER_VERSION := 0.1.5
RUST_PEER := $(SERVERS_DIR)/durable-streams-$(RUST_PEER_VERSION)/bin/durable-streams-server
TONBO_VERSION := 0.11.5
TONBO := $(SERVERS_DIR)/ursula-$(TONBO_VERSION)/bin/ursula
PYTHON_DIR := integration/client/python_modules
PYTHON_LINT_DIR := bin/python-lint
PYTHON_RELAY_DIR := bin/python-relays
PYTHON_BUILD_DIR := bin/python-build
PYTHON_AGENT_DIR := bin/python-agents
PYTHON_SITE_DIR := bin/python-site
CLAUDE_CLI_DIR := bin/python-claude-cli
LONG_MODULES := integration/relays/long/node_modules integration/sessions/long/node_modules

# The version of the programs and of all packages. `make dist VERSION=...` sets another.
ifndef VERSION
override VERSION := $(shell bash infra/release/version.sh)
endif
LINK_VERSION = -X ursula/cmd/ursula/release.version=$(VERSION)
DIST := dist
SDK_ARCHIVE := bin/ursula-sdk-$(VERSION).tgz
DIST_ARCHS := amd64 arm64
DIST_PROGRAMS := $(foreach program,ursula ursula-lambda,$(foreach arch,$(DIST_ARCHS),bin/linux-$(arch)/$(program)))

# There are four sets of build flags: that of a release; the tag invariants, which compiles our own packages again; and
# -race and the simulation's overlay, each of which compiles everything again.
# The race detector runs without the tag, whose marks would order accesses that
# race. It needs cgo, with which Pebble would use the C library of Zstandard unless it has the tag pebblegozstd.
#
# `make lint` runs go vet. Tests and compilers allocate much and keep little, so they collect garbage less often.
GO := GOGC=400 go
RACE_FLAGS := -race -tags pebblegozstd
RACE := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(GO) test -vet=off $(RACE_FLAGS) -short -timeout 30m
UNIT := $(GO) test -vet=off -tags invariants -timeout 30m
PROVE := URSULA_TEST_BINARY=$(call absolute,$(BINARY)) go test -vet=off -count=1

# tier precedes a command of go test, and gives it the tests of a tier. Tests declare theirs with integration/lib/testtier.
tier = go run ./integration/tools/tiers $(1) env

# This ends a command line of go test. It lists skipped tests, and with CI=true fails if it does not expect one of them.
REPORT := -json | go run ./integration/tools/report

.PHONY: help
help: ## print the targets
	@awk -F ':.*## ' '/^[a-z0-9%-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/ursula
	$(GO) build -ldflags '-w $(LINK_VERSION)' -o $(BINARY) ./cmd/ursula

PREFIX ?= $(shell [ -w /usr/local/bin ] && echo /usr/local || echo "$$HOME/.local")

.PHONY: install
install: ## build, and install ursula in PREFIX/bin: /usr/local if that is writable, otherwise ~/.local
	$(GO) build -buildvcs=false -ldflags '-w $(LINK_VERSION)' -o $(call quoted,$(DESTDIR)$(PREFIX)/bin/ursula) ./cmd/ursula
	@[[ -n $(call quoted,$(DESTDIR)) || :$$PATH: == *:$(call quoted,$(PREFIX)/bin):* ]] || \
	    echo $(call quoted,Add $(PREFIX)/bin to your PATH to run ursula.)

.PHONY: run
run: build ## build, then serve on 127.0.0.1:4437 with the data in ./data
	exec $(BINARY) serve

.PHONY: cluster
cluster: build ## build, then run a cluster of three nodes, or of NODES, and print what to try
	exec integration/tools/playground.sh $(call absolute,$(BINARY)) $(NODES)

EXAMPLES := $(addprefix example-,agent chat inbox job text)

.PHONY: $(EXAMPLES)
example-agent: ## watch an agent's runs through a deploy, a kill, retries and stops
example-chat: ## chat with a mock model whose answers survive reloads and crashes
example-inbox: ## watch an inbox of agent runs over two requests
example-job: ## watch a job's progress in a page
example-text: ## write with others in a Markdown editor, also offline
$(EXAMPLES): example-%:
	@docs/examples/run.sh --check
	@$(MAKE) --no-print-directory build docs/examples/node_modules/.package-lock.json
	@docs/examples/run.sh $*

# Operators who deploy only servers need no Node or Python.
NPM := $(shell command -v npm)
HAS_PIP = python3 -c 'import pip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null

.PHONY: dist
dist: export SOURCE_DATE_EPOCH ?= $(shell bash infra/release/version.sh --time)
dist: $(DIST_PROGRAMS) $(if $(NPM),sdk) ## build the files of a release in ./dist: programs, images, .deb, the Lambda function, the chart, the SDK, the wheel, SBOMs, checksums
	rm -rf $(call quoted,$(DIST)) && mkdir -p $(call quoted,$(DIST))
	$(if $(NPM),cp $(SDK_ARCHIVE) $(call quoted,$(DIST)),@echo 'warning: dist will lack the SDK, because npm is not on the PATH' >&2)
	@if $(HAS_PIP); then $(MAKE) --no-print-directory wheel VERSION=$(VERSION) && cp bin/wheel/*.whl $(call quoted,$(DIST)); \
	    else echo 'warning: dist will lack the Python package, because Python 3.11 with pip is not on the PATH' >&2; fi
	go -C infra/release run . $(call absolute,$(DIST)) $(VERSION) $(foreach program,$(DIST_PROGRAMS),$(call absolute,$(program)))

.PHONY: manifests
manifests: ## copy the number of the release into the chart, the SDK and the Python package, and regenerate ./package.json
	node infra/release/manifests.mjs

# Without the tag, the library of AWS adds a protocol of older runtimes: 7 MB.
.PHONY: $(DIST_PROGRAMS)
$(DIST_PROGRAMS): bin/linux-%:
	GOOS=linux GOARCH=$(*D) $(GO) build -buildvcs=false -tags lambda.norpc -ldflags '-s -w $(LINK_VERSION)' -o $@ ./cmd/$(*F)

.PHONY: check
check: ## lint, and run the unit tests with fewer random seeds: before each commit
	@MAKE=$(MAKE) integration/tools/stages.sh lint test-short

define LEFT_OUT
Left out: slow unit tests and those of the commands, S3, browsers, proxies, Terraform, Helm, packages, earlier releases,
most tests on real processes, the race detector, linters, and the simulation.
`make test-rest` runs them; CONTRIBUTING.md says which tools it needs.
endef

.PHONY: test
test: export EPILOGUE := $(LEFT_OUT)
test: ## run the basic tests, which need only Go and Node: quick units, conformance, the SDK, and faults on three nodes
	@MAKE=$(MAKE) integration/tools/stages.sh build basic-modules -- test-unit-quick -- test-e2e-basic

# Tests on real processes have deadlines, and leave a third of the CPU time idle. Stages without deadlines use that time
# at the lowest priority. They may get none for minutes, so nothing in them may have a limit in real time: no -timeout, no
# download, and no tflint, which limits the start of its plugin.
.PHONY: test-rest
test-rest: ## install further tools, and run all tests that `make test` leaves out
	@MAKE=$(MAKE) integration/tools/stages.sh 'build s3-server lint-tools' 'terraform-tools helm-tools node-modules python-modules python-newest' -- \
	    'test-unit-slow test-race' test-modules test-production 'test-monitoring test-recovery test-dist lint-others' -- \
	    test-e2e-rest 'test-server-race test-e2e-race' 'idle: test-sim-scenarios test-sim-seeds' 'idle: lint'

.PHONY: test-long
test-long: ## all repetitions, deployments and architectures, the simulation's coverage, large tests under the race detector, and fuzzing: before a release
	@URSULA_TEST_LONG=1 FUZZ=10s MAKE=$(MAKE) integration/tools/stages.sh 'test-e2e test-terraform test-kubernetes test-recovery test-sim-seeds test-dist test-race test-server-race test-e2e-race fuzz site'

.PHONY: test-unit test-unit-quick test-unit-slow
test-unit: test-unit-quick test-unit-slow ## test every package that needs no ursula process
test-unit-quick:
	@$(call tier,quick) $(UNIT) $(REPORT) -quick 3s
test-unit-slow: s3-server
	@$(call tier,slow) $(UNIT) $(REPORT)

.PHONY: test-short
test-short: s3-server
	@$(call tier,unit) $(UNIT) -short $(REPORT)

# The race detector of Go 1.26 crashes (a nil slot in __tsan::SlotLock) when timers of one synctest bubble fire on two threads
# at once, because they share one race context. With one thread that cannot happen, and it still sees every unordered access.
.PHONY: test-race
test-race: s3-server ## run the unit tests under the race detector, with fewer random seeds, except those of the server
	@$(call tier,race) $(RACE) -parallel 1 $(REPORT)
	@$(call tier,race-synctest) $(RACE) -cpu 1 $(REPORT)

# Several of these at a time lose their leaders. One at a time, they mostly wait.
.PHONY: test-server-race
test-server-race: s3-server ## run the tests of cmd/ursula/server under the race detector
	$(RACE) -parallel 1 ./cmd/ursula/server $(REPORT)

# Each simulation limits its own simulated time and CPU time.
.PHONY: test-sim test-sim-scenarios test-sim-seeds
test-sim: test-sim-scenarios test-sim-seeds ## simulate the named scenarios and the fixed seeds
test-sim-scenarios:
	go test ./integration/sim -vet=off -count=1 -tags invariants -timeout 0 -skip '^TestSeeds$$' $(REPORT)
test-sim-seeds:
	$(EXACT) ./integration/sim/exact $(REPORT)
	$(EXACT) ./integration/sim -run '^TestSeeds$$' -sim.reduce 0 $(REPORT)
	$(EXACT) ./integration/sim -run '^TestSeeds$$' -sim.reduce 0 -sim.dense -sim.on mode/raft -sim.seeds 30 $(REPORT)

# A package's time includes its tests' waits for a CPU, so it can be that of all packages.
E2E_TIMEOUT := $(if $(URSULA_TEST_LONG),4h,60m)

.PHONY: test-e2e test-e2e-basic test-e2e-rest
test-e2e: e2e-tools ## run the tests on real processes; test-NAME runs those of integration/NAME
	$(call tier,processes) $(PROVE) -p 6 -parallel 6 -timeout $(E2E_TIMEOUT) $(REPORT)
test-e2e-basic: build basic-modules
	$(call tier,basic) $(PROVE) -p 6 -parallel 6 -timeout 20m $(REPORT)
test-e2e-rest: e2e-tools
	$(call tier,rest) $(PROVE) -p 6 -parallel 6 -timeout $(E2E_TIMEOUT) $(REPORT)

test-%: integration/% e2e-tools
	$(PROVE) -v -parallel 4 -timeout $(E2E_TIMEOUT) ./$<

.PHONY: test-recovery
test-recovery: build s3-server ## simulate restores, recoveries and operators' mistakes
	URSULA_TEST_BINARY=$(call absolute,$(BINARY)) $(EXACT) -timeout 30m ./integration/recovery $(REPORT)

.PHONY: test-e2e-race
test-e2e-race: s3-server
	CGO_ENABLED=1 $(GO) build $(RACE_FLAGS) -ldflags -w -o $(BINARY)-race ./cmd/ursula
	URSULA_TEST_BINARY=$(call absolute,$(BINARY))-race go test -vet=off -count=1 -timeout 30m ./integration/peers ./integration/chaos -skip TestOtherDeployments $(REPORT)

.PHONY: e2e-tools
e2e-tools: build s3-server helm-tools node-modules python-modules python-newest system-packages $(if $(URSULA_TEST_LONG),$(LONG_MODULES:%=%/.package-lock.json) $(CLAUDE_CLI_DIR)/.installed minio)

.PHONY: minio
minio: ## install the pinned MinIO, on which the long run follows the runbooks too
	@integration/lib/s3server/install-minio.sh bin/minio

.PHONY: test-monitoring
test-monitoring: ## check dashboards and alert rules against the exported metrics
	go -C infra/monitoring test -count=1 ./... $(REPORT)

.PHONY: test-dist
test-dist: s3-server system-packages python-modules $(SDK)/dist/index.js ## build the files of a release twice, compare them, and install from them
	go test -vet=off -count=1 -timeout 30m ./integration/dist $(REPORT)

TERRAFORM_TOOLS := PATH=$(call absolute,bin/terraform/cli/bin):$(call absolute,bin/terraform/tools/bin):"$$PATH"

.PHONY: test-terraform test-modules test-production
test-terraform: test-modules test-production ## apply and change the Terraform modules with the real providers, against moto, and run what they deploy

# These mostly wait for the provider's fixed delays, so they all run at once. They do not run
# the program, so go test reuses their result until terraform/ changes.
test-modules: terraform-tools
	$(TERRAFORM_TOOLS) URSULA_TEST_BINARY=unused go test -vet=off -timeout 30m -parallel 4 -skip TestProduction ./integration/terraform $(REPORT)

test-production: build s3-server terraform-tools
	$(TERRAFORM_TOOLS) $(PROVE) -timeout 60m -run TestProduction ./integration/terraform $(REPORT)

.PHONY: terraform-tools
terraform-tools: system-packages ## install the pinned Terraform providers, moto, tflint, shellcheck and actionlint
	@integration/terraform/install.sh bin/terraform

.PHONY: helm-tools
helm-tools: ## install the pinned helm, Kubernetes API server and etcd
	@integration/helm/install.sh bin/kubernetes

.PHONY: test-kubernetes kubernetes-tools
test-kubernetes: build s3-server kubernetes-tools ## follow the manual on real kubelets, or only SCENARIO; needs root, Debian 12 and cgroup v1
	URSULA_TEST_LONG=1 $(PROVE) -v -parallel 2 -timeout 30m -run 'TestOnKubelets/$(SCENARIO)' ./integration/kubernetes

kubernetes-tools: helm-tools
	@integration/kubernetes/install.sh bin/kubelets

.PHONY: lint-others
lint-others: terraform-tools python-modules $(SDK)/dist/index.js docs/examples/node_modules/.package-lock.json ## run shellcheck, tflint, actionlint, ruff, mypy, eslint and tsc on the files that are not in Go
	@$(TERRAFORM_TOOLS) PYTHONPATH=$(PYTHON_LINT_DIR):$(PYTHON_DIR):$(PYTHON_AGENT_DIR) integration/tools/lint-others.sh

STRESS_COUNT ?= 20
STRESS_SECONDS ?= 600

.PHONY: stress
stress: build s3-server ## repeat the tests that are new or changed since STRESS_BASE under CPU load (CONTRIBUTING.md)
	@$(TERRAFORM_TOOLS) URSULA_TEST_BINARY=$(call absolute,$(BINARY)) \
	    STRESS_COUNT=$(STRESS_COUNT) STRESS_SECONDS=$(STRESS_SECONDS) integration/tools/stress.sh

CHAOS_TIME ?= 20s
CHAOS_SEEDS ?= 40
CHAOS_FOR ?= 0s
CHAOS_NODES ?= 3

SIM_FOR ?= 10m
SIM_RAFT_FOR ?= 3m
SIM_COLD_FOR ?= 15s
SIM_RECOVERIES ?= 20
SIM_SEED ?= $(shell date +%s)000

# This is go test with exact replay, or with a warning if the toolchain does not allow that.
EXACT := $(GO) run ./integration/sim/exact/gotest
EXPLORE = $(EXACT) ./integration/sim -v -run 'TestSeeds$$' -sim.dense -sim.seed $(SIM_SEED)

.PHONY: sim sim-servers sim-raft sim-cold sim-recovery
sim: ## explore new seeds from SIM_SEED on with the next four targets; with SIM_ON, only with the first
	@$(MAKE) --no-print-directory --keep-going SIM_SEED=$(SIM_SEED) sim-servers $(if $(SIM_ON),,sim-raft sim-cold sim-recovery)
sim-servers: ## simulate whole servers for SIM_FOR, and reduce the seeds that fail; SIM_ON=mode/liveness forces that mode
	$(EXPLORE) -sim.for $(SIM_FOR) -sim.on '$(SIM_ON)'
sim-raft: ## simulate Raft with the journal for SIM_RAFT_FOR
	$(EXPLORE) -sim.for $(SIM_RAFT_FOR) -sim.on mode/raft
sim-cold: ## play each kind of the cold tier's histories for SIM_COLD_FOR
	$(EXACT) ./core/cold ./core/restore -run '^TestSeeds' -sim.seed $(SIM_SEED) -sim.for $(SIM_COLD_FOR)
sim-recovery: ## play SIM_RECOVERIES histories of restores, recoveries and operators' mistakes
	$(EXACT) ./integration/recovery -run 'TestHistories$$' -sim.dense -sim.seed $(SIM_SEED) -sim.seeds $(SIM_RECOVERIES)

SIM_LENGTH ?= 20s

.PHONY: sim-replay
sim-replay: ## require equal traces of twenty seeds twice, and of one ten times under load, with SIM_LENGTH of faults
	$(EXACT) ./integration/sim/exact
	URSULA_SIM_SCATTER=1 $(EXACT) ./integration/sim -v -run 'TestReplay$$' -sim.dense -sim.seed $(SIM_SEED) -sim.replays 20 -sim.length $(SIM_LENGTH)

.PHONY: sim-mutants
sim-mutants: SIM_FOR = 45m
sim-mutants: ## put fixed bugs back, and report which of them the seeds from SIM_SEED on catch in SIM_FOR; MUTANT selects some
	$(EXACT) ./integration/sim -v -run 'TestMutants$$/$(MUTANT)' -sim.mutants $(SIM_FOR) -sim.seed $(SIM_SEED)

.PHONY: chaos
chaos: build s3-server ## check faults on real processes: CHAOS_SEEDS histories of CHAOS_TIME each, or for CHAOS_FOR, on CHAOS_NODES
	$(PROVE) -v -timeout 0 ./integration/chaos -run 'TestHistories$$' -seeds $(CHAOS_SEEDS) -duration $(CHAOS_TIME) -for $(CHAOS_FOR) -nodes $(CHAOS_NODES)

.PHONY: docs
docs: integration/manual/api/node_modules/.package-lock.json $(SDK)/node_modules/.package-lock.json ## regenerate the manual's commands, settings, metrics, prices and API references
	node integration/manual/api/typescript.js
	python3 integration/manual/api/python_api.py
	go test -vet=off -count=1 ./cmd/ursula ./cmd/ursula/config ./infra/otel ./infra/bench/cost -run '^TestDocumentLists' -rewrite

.PHONY: site
site: $(PYTHON_SITE_DIR)/.installed infra/site/node_modules/.package-lock.json ## build the manual as a static site with search in bin/site/html; a broken link fails it
	rm -rf bin/site
	python3 infra/site/stage.py bin/site
	PYTHONPATH=$(call absolute,$(PYTHON_SITE_DIR)) python3 -m zensical build --strict --config-file bin/site/mkdocs.yml
	@echo 'To read it at http://127.0.0.1:8000/, run: python3 -m http.server --bind 127.0.0.1 --directory bin/site/html'

GO_FILES := git ls-files -co --exclude-standard '*.go'

.PHONY: format
format: ## run gofmt, and rewrap the Go comments to 100 columns
	$(GO_FILES) | xargs gofmt -w
	$(GO_FILES) | xargs go run ./integration/tools/rewrap -w

.PHONY: lint
lint: ## check formatting, the width of comments, go vet and staticcheck
	@integration/tools/lint.sh

# This downloads the modules that `make lint` needs.
.PHONY: lint-tools
lint-tools:
	@go list -deps -test -tags invariants tool ./... >/dev/null
	@for module in infra/release infra/monitoring integration/compat/api; do go -C $$module list -deps -test ./... >/dev/null; done

FUZZ ?= 1000x

.PHONY: fuzz
fuzz: ## run each fuzz target for FUZZ: a number of inputs (1000x) or a time (1m)
	@integration/tools/fuzz.sh $(FUZZ)

BENCH := integration/bench/run.sh
ELECTRIC := $(if $(shell command -v cargo),$(RUST_PEER))

# needed prints its second argument if PARTS has a part that matches the first.
needed = $(if $(filter $(1),$(or $(PARTS),default)),$(2))

.PHONY: bench bench-cluster bench-growth bench-cold bench-idle bench-follow bench-edge bench-turns
bench: build bin/soak bin/tokens s3-server $(call needed,default goals tokens one-group %jetstream floor,bin/nats-server) \
    $(call needed,default goals tokens %electric reference edge edge-fanout,$(ELECTRIC)) $(call needed,reference,$(SERVERS_DIR)/node_modules/.package-lock.json) \
    $(call needed,default documents replay floor,$(SDK)/dist/index.js) $(call needed,year% forks%,bin/year) $(call needed,year%,bin/age) $(call needed,replay,bin/ursula-lambda) \
    $(call needed,tonbo,$(TONBO)) $(call needed,floor,bin/floor helm-tools)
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

.PHONY: bin/floor bin/soak bin/tokens bin/year bin/age bin/ursula-lambda
bin/floor bin/soak bin/tokens bin/year:
	$(GO) build -o $@ ./infra/bench/$(@F)
bin/age:
	$(GO) build -o $@ ./integration/sim/age
bin/ursula-lambda:
	$(GO) build -tags lambda.norpc -o $@ ./cmd/ursula-lambda

bin/nats-server: go.mod
	go build -o $@ github.com/nats-io/nats-server/v2

# `go tool` would ignore -trimpath, and compile every dependency again. Clients that the tests never make the server use are not optimized.
UNUSED_CLIENTS := github.com/aws/aws-sdk-go-v2/service/iam github.com/Azure github.com/AzureAD github.com/hashicorp/vault-client-go github.com/segmentio

.PHONY: s3-server
s3-server: ## build the pinned S3 server of the tests
	@$(GO) -C integration/lib/s3server/versitygw build -buildvcs=false -ldflags -w $(UNUSED_CLIENTS:%='-gcflags=%/...=-N -l -dwarf=false') \
	    -o $(call absolute,$(S3_SERVER)) github.com/versity/versitygw/cmd/versitygw

.PHONY: basic-modules
basic-modules: $(patsubst %,integration/%/node_modules/.package-lock.json,conformance client) $(SDK)/dist/index.js

.PHONY: node-modules
node-modules: $(NODE_DIRS:%=%/node_modules/.package-lock.json) ## install the pinned Node packages

%/node_modules/.package-lock.json: %/package-lock.json %/package.json
	@command -v node >/dev/null && command -v npm >/dev/null || \
	    { echo "node 20 or newer with npm is needed for the official suites; it is not on the PATH"; exit 1; }
	cd $* && npm ci --no-audit --no-fund
	@touch $@

# A copy gets the version, so that the tree stays clean.
.PHONY: sdk
sdk: $(SDK)/dist/index.js ## pack the TypeScript SDK into bin/
	rm -rf bin/sdk && mkdir -p bin/sdk
	cp -R $(addprefix $(SDK)/,dist package.json README.md LICENSE) bin/sdk && chmod -R u=rwX,go=rX bin/sdk
	cd bin/sdk && npm pkg set version=$(VERSION) && mv "$$(npm pack --ignore-scripts --loglevel error)" $(call absolute,$(SDK_ARCHIVE))
	rm -rf bin/sdk

.PHONY: wheel
wheel: $(PYTHON_BUILD_DIR)/.installed ## pack the Python package into bin/wheel/
	PYTHONPATH=$(call absolute,$(PYTHON_BUILD_DIR)) infra/release/wheel.sh $(VERSION) bin/wheel

$(SDK)/dist/index.js: $(wildcard $(SDK)/src/*.*ts $(SDK)/src/*/*.ts) $(SDK)/tsconfig.json $(SDK)/node_modules/.package-lock.json
	cd $(SDK) && rm -rf dist && npm run --silent build

# The examples install a copy of the SDK, as users do.
docs/examples/node_modules/.package-lock.json: $(SDK)/dist/index.js

$(RUST_PEER):
	cargo install --quiet --locked --root $(SERVERS_DIR)/durable-streams-$(RUST_PEER_VERSION) durable-streams@$(RUST_PEER_VERSION)

# The crate has no profile. These settings are `performance`, which its own Dockerfile builds.
$(TONBO):
	RUSTC_BOOTSTRAP=1 CARGO_PROFILE_RELEASE_OPT_LEVEL=3 CARGO_PROFILE_RELEASE_LTO=thin CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 \
	    cargo install --locked --root $(SERVERS_DIR)/ursula-$(TONBO_VERSION) ursula@$(TONBO_VERSION)

.PHONY: python-modules
python-modules: $(PYTHON_DIR)/.installed $(PYTHON_LINT_DIR)/.installed $(PYTHON_RELAY_DIR)/.installed $(PYTHON_BUILD_DIR)/.installed $(PYTHON_AGENT_DIR)/.installed ## install the pinned Python packages

.PHONY: python-newest
python-newest: ## install the pinned Python 3.14, on which the package's tests run too
	@integration/client/install-python.sh bin/python-3.14

PIP := python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --only-binary :all:
PIP_PINNED := $(PIP) --no-deps --no-compile

$(PYTHON_DIR)/.installed: integration/client/requirements.txt
	rm -rf $(@D) && $(PIP) --require-hashes --target $(@D) -r $< && touch $@

$(PYTHON_LINT_DIR)/.installed: integration/tools/lint-requirements.txt
$(PYTHON_RELAY_DIR)/.installed: integration/relays/requirements.txt
$(PYTHON_BUILD_DIR)/.installed: infra/release/requirements.txt
$(PYTHON_SITE_DIR)/.installed: infra/site/requirements.txt
$(PYTHON_LINT_DIR)/.installed $(PYTHON_RELAY_DIR)/.installed $(PYTHON_BUILD_DIR)/.installed $(PYTHON_SITE_DIR)/.installed:
	rm -rf $(@D) && $(PIP_PINNED) --target $(@D) -r $< && touch $@

# The wheel of claude-agent-sdk has 160 MB, because it includes the program that only the long run starts. Its source has 0.5 MB.
$(PYTHON_AGENT_DIR)/.installed: integration/sessions/requirements.txt integration/sessions/build-requirements.txt
	rm -rf $(@D) $(@D)-build
	$(PIP_PINNED) --target $(@D)-build -r $(word 2,$^)
	PYTHONPATH=$(call absolute,$(@D)-build) $(PIP_PINNED) --no-build-isolation --no-binary claude-agent-sdk --target $(@D) -r $<
	rm -rf $(@D)-build && touch $@

$(CLAUDE_CLI_DIR)/.installed: integration/sessions/requirements.txt
	rm -rf $(@D) && $(PIP_PINNED) --target $(@D) -c $< claude-agent-sdk && touch $@

.PHONY: system-packages
system-packages: ## install three browsers, nginx, HAProxy and others where they are missing
	@integration/tools/packages.sh

.PHONY: clean
clean: ## remove what was built and installed
	rm -rf bin infra/site/node_modules $(LONG_MODULES) $(PYTHON_DIR) $(SDK)/dist $(SERVERS_DIR)/durable-streams-* $(SERVERS_DIR)/ursula-* $(NODE_DIRS:%=%/node_modules)
