# The stages of `make test` and `make test-rest`, which integration/tools/stages.sh runs.

# There are four sets of build flags: that of a release; the tag invariants, which compiles our own packages again; and
# -race and the simulation's overlay, each of which compiles everything again.
# The race detector runs without the tag, whose marks would order accesses that
# race. It needs cgo, with which Pebble would use the C library of Zstandard unless it has the tag pebblegozstd.
#
# `make lint` runs go vet.
# Large libraries in which tests spend little time are compiled without inlining, which takes a third less CPU time.
RARELY_RUN := github.com/aws google.golang.org go.opentelemetry.io github.com/nats-io github.com/prometheus github.com/getsentry
RACE_FLAGS := -race -tags pebblegozstd $(RARELY_RUN:%='-gcflags=%/...=-l -dwarf=false')
RACE := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(GO) test -vet=off $(RACE_FLAGS) -short -timeout 30m
UNIT := $(GO) test -vet=off -tags invariants -timeout 30m
PROVE := URSULA_TEST_BINARY=$(call absolute,$(BINARY)) go test -vet=off -count=1

# tier precedes a command of go test, and gives it the tests of a tier. Tests declare theirs with integration/lib/testtier.
tier = go run ./integration/tools/tiers $(1) env

# This ends a command line of go test. It lists skipped tests, and with CI=true fails if it does not expect one of them.
REPORT := -json | go run ./integration/tools/report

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

.PHONY: test-monitoring
test-monitoring: ## check dashboards and alert rules against the exported metrics
	go -C infra/monitoring test -count=1 ./... $(REPORT)

.PHONY: test-dist
test-dist: s3-server system-packages python-modules $(SDK)/dist/index.js ## build the files of a release, and install from them
	go test -vet=off -count=1 -timeout 30m ./integration/dist $(REPORT)

.PHONY: test-terraform test-modules test-production
test-terraform: test-modules test-production ## apply and change the Terraform modules with the real providers, against moto, and run what they deploy

# These mostly wait for the provider's fixed delays, so they all run at once. They do not run
# the program, so go test reuses their result until terraform/ changes.
test-modules: terraform-tools
	$(TERRAFORM_TOOLS) URSULA_TEST_BINARY=unused go test -vet=off -timeout 30m -parallel 4 -skip TestProduction ./integration/terraform $(REPORT)

test-production: build s3-server terraform-tools
	$(TERRAFORM_TOOLS) $(PROVE) -timeout 60m -run TestProduction ./integration/terraform $(REPORT)

.PHONY: test-kubernetes
test-kubernetes: build s3-server kubernetes-tools ## follow the manual on real kubelets, or only SCENARIO; needs root, Debian 12 and cgroup v1
	URSULA_TEST_LONG=1 $(PROVE) -v -parallel 2 -timeout 30m -run 'TestOnKubelets/$(SCENARIO)' ./integration/kubernetes

.PHONY: lint-others lint-others-format
lint-others-format: $(PYTHON_LINT_DIR)/.installed $(SDK)/node_modules/.package-lock.json
	@PYTHONPATH=$(PYTHON_LINT_DIR) integration/tools/lint-others.sh --format
lint-others: lint-others-format terraform-tools python-modules $(SDK)/dist/index.js docs/examples/node_modules/.package-lock.json ## run shellcheck, tflint, actionlint, ruff, mypy, eslint and tsc on the files that are not in Go
	@$(TERRAFORM_TOOLS) PYTHONPATH=$(PYTHON_LINT_DIR):$(PYTHON_DIR):$(PYTHON_AGENT_DIR) integration/tools/lint-others.sh
