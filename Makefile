# `make` prints the main targets, and `make targets` all of them. Each target installs what it needs.

# The make of macOS ignores .SHELLFLAGS.
SHELL := /bin/bash -euo pipefail
.DEFAULT_GOAL := help
unexport CDPATH

# The program, its tests, the tools and earlier releases are compiled alike, so that they share the build cache: without cgo,
# the path of the checkout, and debugging information, as a release is.
export CGO_ENABLED := 0
BUILD_FLAGS := -trimpath -gcflags=all=-dwarf=false
ifeq ($(CI),true)
BUILD_FLAGS += -count=1 # no verdict comes from Go's cache
endif
export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(shell go env GOFLAGS 2>/dev/null)) $(BUILD_FLAGS)

# The checkout's path may contain spaces, at which make and the shell would split it. So paths are relative, and a recipe
# that needs an absolute one gets it quoted.
quoted = '$(subst ','\'',$(1))'
absolute = $(call quoted,$(abspath $(1)))

BINARY := bin/ursula
SDK := edge/sdk

# The version of the programs and of all packages. `make dist VERSION=...` sets another.
ifndef VERSION
override VERSION := $(shell bash infra/release/version.sh)
endif
LINK_VERSION = -X ursula/cmd/ursula/release.version=$(VERSION)

# Tests and compilers allocate much and keep little, so they collect garbage less often.
GO := GOGC=400 go

# suite prints its second argument, unless .ci/run has left out the suite in its first.
suite = $(if $(filter $(1),$(URSULA_TEST_OMITTED)),,$(2))

include infra/make/tools.mk
include infra/make/dist.mk
include infra/make/stages.mk
include infra/make/gate.mk
include infra/make/bench.mk

MAIN_TARGETS := run cluster example-chat build install test check format docs sim dist targets

.PHONY: help targets
help:
	@for target in $(MAIN_TARGETS); do grep -h "^$$target:.*## " $(MAKEFILE_LIST); done | $(DESCRIBE)
targets: ## print all targets
	@grep -h '^[a-z0-9%-]*:.*## ' $(MAKEFILE_LIST) | $(DESCRIBE)
DESCRIBE := awk -F ':.*\#\# ' '{ printf "  make %-18s %s\n", $$1, $$2 }'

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
test: ## run the basic tests, which need only Go and Node
	@MAKE=$(MAKE) integration/tools/stages.sh build basic-modules -- test-unit-quick -- test-e2e-basic

SERVER_RACE := $(if $(filter cmd/ursula/server,$(or $(URSULA_TEST_CHANGED),cmd/ursula/server)),test-server-race)

# Tests on real processes have deadlines, and leave a third of the CPU time idle. Stages without deadlines use that time
# at the lowest priority. They may get none for minutes, so nothing in them may have a limit in real time: no -timeout, no
# download, and no tflint, which limits the start of its plugin.
.PHONY: test-rest
test-rest: ## install further tools, and run all tests that `make test` leaves out
	@MAKE=$(MAKE) integration/tools/stages.sh \
	    'build s3-server lint-tools' 'terraform-tools $(call suite,helm,helm-tools) node-modules python-modules' -- \
	    'test-unit-slow test-race' '$(call suite,terraform,test-modules)' '$(call suite,terraform,test-production)' \
	    'test-monitoring test-recovery $(call suite,packages,test-dist) lint-others' -- \
	    test-e2e-rest '$(SERVER_RACE) $(call suite,race,test-e2e-race)' 'idle: test-sim-scenarios test-sim-seeds' 'idle: lint'

.PHONY: test-all scope
test-all: ## run what continuous integration runs, with nothing left out, and then move its base: before a release
	@.ci/run --all
scope: ## print which suites .ci/run would leave out, and why
	@go run ./integration/tools/scope $(SCOPE_FLAGS)

# This begins a command that explores: it draws a seed unless one is given, and prints it.
NEW_SEED = export URSULA_TEST_SEED=$${URSULA_TEST_SEED:-$$(date +%s)}; echo "URSULA_TEST_SEED=$$URSULA_TEST_SEED";

FOR ?= 1h

.PHONY: hunt
hunt: ## search for faults with new seeds, fuzzing and the largest tests for the time FOR; STEPS selects some by a regular expression
	@go run ./integration/tools/hunt -for $(call quoted,$(FOR)) -steps $(call quoted,$(value STEPS))

.PHONY: stress
stress: build s3-server ## repeat the tests that are new or changed since STRESS_BASE under CPU load (CONTRIBUTING.md)
	@$(TERRAFORM_TOOLS) URSULA_TEST_BINARY=$(call absolute,$(BINARY)) integration/tools/stress.sh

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

.PHONY: sim sim-servers sim-raft sim-cold sim-recovery sim-coverage
sim: ## simulate faults with new seeds, from SIM_SEED on; with SIM_ON, only whole servers
	@$(MAKE) --no-print-directory --keep-going SIM_SEED=$(SIM_SEED) sim-servers $(if $(SIM_ON),,sim-raft sim-cold sim-recovery)
sim-servers: ## simulate whole servers for SIM_FOR, and reduce the seeds that fail; SIM_ON=mode/liveness forces that mode
	$(EXPLORE) -sim.for $(SIM_FOR) -sim.on '$(SIM_ON)'
sim-raft: ## simulate Raft with the journal for SIM_RAFT_FOR
	$(EXPLORE) -sim.for $(SIM_RAFT_FOR) -sim.on mode/raft
sim-cold: ## play each kind of the cold tier's histories for SIM_COLD_FOR
	$(EXACT) ./core/cold ./core/restore -run '^TestSeeds' -sim.seed $(SIM_SEED) -sim.for $(SIM_COLD_FOR)
sim-recovery: ## play SIM_RECOVERIES histories of restores, recoveries and operators' mistakes
	$(EXACT) ./integration/recovery -run 'TestHistories$$' -sim.dense -sim.seed $(SIM_SEED) -sim.seeds $(SIM_RECOVERIES)
sim-coverage: ## simulate whole servers until every fault, operation and mark has occurred
	URSULA_TEST_LONG=1 $(EXACT) ./integration/sim -v -run 'TestSeeds$$' -sim.seed $(SIM_SEED) -sim.cover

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
	@$(NEW_SEED) $(PROVE) -v -timeout 0 ./integration/chaos -run 'TestHistories$$' -seeds $(CHAOS_SEEDS) -duration $(CHAOS_TIME) -for $(CHAOS_FOR) -nodes $(CHAOS_NODES)

.PHONY: docs
docs: integration/manual/api/node_modules/.package-lock.json $(SDK)/node_modules/.package-lock.json ## regenerate the manual's commands, settings, metrics, prices, releases and API references
	node integration/manual/api/typescript.js
	python3 integration/manual/api/python_api.py
	go test -vet=off -count=1 ./cmd/ursula ./cmd/ursula/config ./infra/otel ./infra/bench/cost ./integration/lib/harness -run '^TestDocumentLists' -rewrite

.PHONY: site
site: $(PYTHON_SITE_DIR)/.installed infra/site/node_modules/.package-lock.json ## build the manual as a static site with search in bin/site/html; a broken link or a missed search fails it
	rm -rf bin/site
	python3 infra/site/stage.py bin/site
	PYTHONPATH=$(call absolute,$(PYTHON_SITE_DIR)) python3 -m zensical build --strict --config-file bin/site/mkdocs.yml
	for worker in bin/site/html/assets/javascripts/workers/search.*.js; do cat infra/site/search.js >> $$worker; done
	node --test infra/site/search.test.js
	@echo 'To read it at http://127.0.0.1:8000/, run: python3 -m http.server --bind 127.0.0.1 --directory bin/site/html'

GO_FILES := git ls-files -co --exclude-standard '*.go'

.PHONY: format
format: $(SDK)/node_modules/.package-lock.json ## run gofmt, rewrap the Go comments to 100 columns, and run Prettier on the SDK's sources
	$(GO_FILES) | xargs gofmt -w
	$(GO_FILES) | xargs go run ./integration/tools/rewrap -w
	cd $(SDK) && npm run --silent format

.PHONY: lint lint-format lint-darwin
lint: lint-format ## check formatting, the width of comments, go vet, go fix and staticcheck
	@integration/tools/lint.sh
lint-format: ## check only formatting and the width of comments, in seconds
	@integration/tools/lint-format.sh
lint-darwin: ## run go vet on the build for macOS, which compiles every dependency again
	@for module in . infra/release infra/monitoring integration/compat/api; do \
	    GOOS=darwin GOARCH=arm64 $(GO) -C $$module vet -tags invariants ./...; done

FUZZ ?= 1000x

.PHONY: fuzz
fuzz: ## run each fuzz target for FUZZ: a number of inputs (1000x) or a time (1m)
	@integration/tools/fuzz.sh $(FUZZ)

.PHONY: clean
clean: ## remove what was built and installed
	rm -rf bin infra/site/node_modules $(LONG_MODULES) $(PYTHON_DIR) $(SDK)/dist $(SERVERS_DIR)/durable-streams-* $(SERVERS_DIR)/ursula-* $(NODE_DIRS:%=%/node_modules)
