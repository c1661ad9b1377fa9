# The gate of a release: long runs with fixed seeds. A stage may take 20 minutes on two cores, and
# all of them together 90. What does not fit is a step of the hunt (integration/tools/hunt).

GATE := lint-darwin site gate-sim gate-failed-seeds gate-cluster gate-faults gate-memory gate-clients gate-browsers \
    gate-others gate-dist gate-terraform test-kubernetes
STAGES := $(GATE)

.PHONY: gate gate-stages $(filter gate-%,$(GATE))
gate: ## run the checks of a release that test-all lacks, with fixed seeds, in 90 minutes; or only STAGES
	$(if $(filter-out $(GATE),$(STAGES))$(if $(STAGES),,none),$(error STAGES is '$(STAGES)', want some of: $(GATE)))
	@env -u URSULA_TEST_SEED -u URSULA_MODEL_SEEDS -u URSULA_TEST_OMITTED -u URSULA_TEST_CHANGED \
	    MAKE=$(MAKE) integration/tools/stages.sh '$(STAGES)'
gate-stages: ## print the stages of the gate
	@for stage in $(GATE); do grep -h "^$$stage:.*## " $(MAKEFILE_LIST); done | $(DESCRIBE)

LONG := URSULA_TEST_LONG=1
LONG_E2E := $(LONG) $(PROVE) -p 6 -parallel 6 -timeout 60m

gate-sim: ## simulate twice as many fixed seeds as test-sim
	$(LONG) $(EXACT) ./integration/sim -run '^TestSeeds$$' -sim.reduce 0 $(REPORT)

gate-failed-seeds: ## repeat the seeds with which the hunt has found a fault
	bash -ex integration/tools/hunt/failed-seeds.sh

GATE_CLUSTER := cluster conformance
gate-cluster: long-tools ## clusters, and the whole official suite on every deployment
	$(LONG_E2E) $(GATE_CLUSTER:%=./integration/%) $(REPORT)

GATE_FAULTS := chaos crash
gate-faults: long-tools ## random histories on every deployment, crashes and full disks
	$(LONG_E2E) $(GATE_FAULTS:%=./integration/%) $(REPORT)

# The smallest limit is the hardest to keep. The hunt has the larger ones, and each operation at each URL.
gate-memory: build s3-server ## every load within 256 MiB, also over HTTP/2 and through an edge
	$(LONG_E2E) ./integration/memory -skip 'TestEveryOperationKeepsToTheBudgets|Test/^(512|1024)MiB' $(REPORT)
	$(PROVE) -parallel 6 -timeout 30m ./integration/memory -http2 $(REPORT)
	$(PROVE) -parallel 6 -timeout 30m ./integration/memory -run TestEveryOperationKeepsToTheBudgets -edge $(REPORT)

# The hunt has the models' further seeds, the SDK's other suites on a cluster, a chat's reloads at every chunk, and the engines over HTTP/1.1.
gate-clients: long-tools ## the official clients on every deployment, relays and session stores
	$(LONG_E2E) ./integration/client ./integration/relays ./integration/sessions \
	    -skip '^(TestSDK.*|TestChatWithTheLowestAI|TestEngines|TestBrowser|Test.*Examples?)$$' $(REPORT)
gate-browsers: long-tools ## all of the SDK's browser tests in Firefox and WebKit, and more pages in Chromium
	$(LONG_E2E) ./integration/client -run '^TestBrowser$$|^TestEngines$$/firefox|^TestEngines$$/webkit' -skip '^TestEngines$$/./http1' $(REPORT)

# A new package of tests belongs to this stage. The hunt has the long run of compat.
PROCESS_PACKAGES = $(shell go run ./integration/tools/tiers processes | cut -d ' ' -f 1 | uniq)
GATE_NAMED := $(addprefix integration/,$(GATE_CLUSTER) $(GATE_FAULTS) memory client relays sessions compat)
gate-others: long-tools ## the manual, the runbooks on MinIO, the chart, and the other tests on real processes
	$(LONG_E2E) $(addprefix ./,$(filter-out $(GATE_NAMED),$(PROCESS_PACKAGES))) $(REPORT)

gate-dist: ## two equal builds of a release for both architectures, and the installation from git
	@$(LONG) $(MAKE) --no-print-directory test-dist

gate-terraform: ## upgrades, replacements and recoveries of what Terraform deploys
	@$(LONG) $(MAKE) --no-print-directory --keep-going test-terraform
