# Installers of the tools that tests, linters and the site need. Each installs into the checkout, by a lock file or a
# pinned version, except system-packages.

S3_SERVER := bin/versitygw
export URSULA_TEST_S3_SERVER := $(abspath $(S3_SERVER))
export URSULA_TEST_MINIO := $(abspath bin/minio/bin/minio)
NODE_DIRS := integration/conformance integration/client integration/bench/servers integration/relays integration/sessions integration/manual/api $(SDK) docs/examples
PYTHON_DIR := integration/client/python_modules
PYTHON_LINT_DIR := bin/python-lint
PYTHON_RELAY_DIR := bin/python-relays
PYTHON_BUILD_DIR := bin/python-build
PYTHON_AGENT_DIR := bin/python-agents
PYTHON_SITE_DIR := bin/python-site
CLAUDE_CLI_DIR := bin/python-claude-cli
LONG_MODULES := integration/client/long/node_modules integration/relays/long/node_modules integration/sessions/long/node_modules
TERRAFORM_TOOLS := PATH=$(call absolute,bin/terraform/cli/bin):$(call absolute,bin/terraform/tools/bin):"$$PATH"

LONG_TOOLS := $(LONG_MODULES:%=%/.package-lock.json) $(CLAUDE_CLI_DIR)/.installed minio

.PHONY: e2e-tools long-tools
e2e-tools: build s3-server $(call suite,helm,helm-tools) node-modules python-modules system-packages $(if $(URSULA_TEST_LONG),$(LONG_TOOLS))
long-tools: e2e-tools $(LONG_TOOLS)

.PHONY: minio
minio: ## install the pinned MinIO, on which the long run follows the runbooks too
	@integration/lib/s3server/install-minio.sh bin/minio

.PHONY: terraform-tools
terraform-tools: system-packages ## install the pinned Terraform providers, moto, tflint, shellcheck and actionlint
	@integration/terraform/install.sh bin/terraform

.PHONY: helm-tools
helm-tools: ## install the pinned helm, Kubernetes API server and etcd
	@integration/helm/install.sh bin/kubernetes

.PHONY: kubernetes-tools
kubernetes-tools: helm-tools
	@integration/kubernetes/install.sh bin/kubelets

# This downloads the modules that `make lint` needs.
.PHONY: lint-tools
lint-tools:
	@go list -deps -test -tags invariants tool ./... >/dev/null
	@for module in infra/release infra/monitoring integration/compat/api; do go -C $$module list -deps -test ./... >/dev/null; done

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
	    { echo "node 26 or newer with npm is needed for the official suites; it is not on the PATH"; exit 1; }
	cd $* && npm ci --no-audit --no-fund
	@touch $@

$(SDK)/dist/index.js: $(wildcard $(SDK)/src/*.*ts $(SDK)/src/*/*.ts) $(SDK)/tsconfig.json $(SDK)/node_modules/.package-lock.json
	cd $(SDK) && rm -rf dist && npm run --silent build

# The examples install a copy of the SDK, as users do.
docs/examples/node_modules/.package-lock.json: $(SDK)/dist/index.js

.PHONY: python-modules
python-modules: $(PYTHON_DIR)/.installed $(PYTHON_LINT_DIR)/.installed $(PYTHON_RELAY_DIR)/.installed $(PYTHON_BUILD_DIR)/.installed $(PYTHON_AGENT_DIR)/.installed ## install the pinned Python packages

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
