# The files of a release: programs, images, .deb, the Lambda function, the chart, the SDK, the wheel, SBOMs and checksums.

DIST := dist
SDK_ARCHIVE := bin/ursula-sdk-$(VERSION).tgz
DIST_ARCHS := amd64 arm64
DIST_PROGRAMS := $(foreach program,ursula ursula-lambda,$(foreach arch,$(DIST_ARCHS),bin/linux-$(arch)/$(program)))

# Operators who deploy only servers need no Node or Python.
NPM := $(shell command -v npm)
HAS_PIP = python3 -c 'import pip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null

.PHONY: dist
dist: export SOURCE_DATE_EPOCH ?= $(shell bash infra/release/version.sh --time)
dist: $(DIST_PROGRAMS) $(if $(NPM),sdk) ## build the files of a release in ./dist
	rm -rf $(call quoted,$(DIST)) && mkdir -p $(call quoted,$(DIST))
	$(if $(NPM),cp $(SDK_ARCHIVE) $(call quoted,$(DIST)),@echo 'warning: dist will lack the SDK, because npm is not on the PATH' >&2)
	@if $(HAS_PIP); then $(MAKE) --no-print-directory wheel VERSION=$(VERSION) && cp bin/wheel/*.whl $(call quoted,$(DIST)); \
	    else echo 'warning: dist will lack the Python package, because Python 3.15 with pip is not on the PATH' >&2; fi
	go -C infra/release run . $(call absolute,$(DIST)) $(VERSION) $(foreach program,$(DIST_PROGRAMS),$(call absolute,$(program)))

.PHONY: manifests
manifests: ## copy the number of the release into the chart, the SDK and the Python package, and regenerate ./package.json
	node infra/release/manifests.mjs

# Without the tag, the library of AWS adds a protocol of older runtimes: 7 MB.
.PHONY: $(DIST_PROGRAMS)
$(DIST_PROGRAMS): bin/linux-%:
	GOOS=linux GOARCH=$(*D) $(GO) build -buildvcs=false -tags lambda.norpc -ldflags '-s -w $(LINK_VERSION)' -o $@ ./cmd/$(*F)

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
