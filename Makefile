# `make help` lists the tasks.
#
# `make lab` and `make test` install what they need on Debian 12, given root, Go and Rust.

SHELL := /bin/bash
CARGO ?= cargo
LAB := target/debug/lab
# A separate lab, so that tests can run beside `make lab`.
E2E_LAB ?= e2e
# One selection of packages gives dependencies one set of features, so that each is compiled once.
NEXTEST := tests/tools/nextest.sh run --workspace
LIFECYCLE_TESTS := tests/tools/lifecycle.sh
# Unlike --tests, this includes the targets that plain `cargo test` leaves out.
ALL_TESTS := --lib --bins --test '*'
# In the profile of the tests, so that nothing is compiled twice.
TEST_PROGRAMS := --workspace --bins --profile test
# What `make e2e` runs: modules, MODULE::PREFIX, or @PART of tests/e2e/plan.txt.
E2E_FILES ?= @test @ci
# The parts of `make test-extended`. Each is a target test-PART.
PARTS ?= features combined faults ipv4 ipv6 start kind k3s rke2 ha nodes overload upgrade migrate plugins platforms versions package kernel datapath meters ipvs ipsec wireguard kubeadm cilium ovn secondary kubevirt egress racks interconnection storage dpdk sriov
# The default SUITEs are those of docs/reference/conformance.md; dual, ipv4 and ipv6 are Weir's, on a lab of that family.
SUITE ?= network netpol services affinity networking cyclonus1 cyclonus2 anp cnp
# The longest parts in slices, so that the qualification can resume within them.
SLICES := $(foreach n,1 2 3 4 5 6,test-features-$(n)of6) $(foreach n,1 2,test-combined-$(n)of2 test-faults-$(n)of2)
# `make qualify` runs these parts as they are: they bring their own kernel, or are about the userspace datapath.
OWN_DATAPATH := kind kernel datapath meters ipvs ipsec wireguard kubeadm cilium dpdk sriov
UNDER_UML = e2e $(SLICES) $(addprefix test-,$(filter-out features combined faults $(OWN_DATAPATH),$(PARTS))) $(addprefix conformance-,$(SUITE)) $(filter-out soak-faults,$(SOAKS)) $(SOAK_SEEDS)
# The daemon tests that depend on the datapath, for `make test-kernel`.
KERNEL_FILES ?= kernel cleanup drift_ovs external_port limits limits_drift limits_node mtu ovn plug \
  plug_bypass plug_crash plug_kinds plug_prepared plug_repair process_traffic underlay underlay_gateway \
  underlay_lb underlay_obstacles underlay_pods underlay_process
# Another OVN for the image, labs and tests: stable, a release, a Debian suite, or a folder; see docs/start/install.md.
OVN := $(WEIR_OVN)
export WEIR_OVN := $(OVN)
# Settings of `make image`. Those left empty have their defaults in deploy/Dockerfile.
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
IMAGE ?= docker.io/weir/weir:v$(VERSION)
RELEASE_DIR ?= target/weir-$(VERSION)
CONTAINER_TOOL ?= $(if $(shell command -v buildah),buildah,docker)
IMAGE_ARGS := BASE_IMAGE RUST_IMAGE GO_IMAGE CARGO_PROFILE OVN OVN_SKIP_PATCHES WEIR_DEBIAN_MIRROR WEIR_DEBIAN_SNAPSHOT
BUILD_IMAGE = BUILDAH_LAYERS=true DOCKER_BUILDKIT=1 $(CONTAINER_TOOL) build $(if $(PLATFORM),--platform $(PLATFORM))
# A Debian machine downloads OVN for its own platform, with its own mirror and settings. Otherwise the build does.
HAS_DEBIAN_MIRROR = $(shell apt-get indextargets 'Origin: Debian' 'Label: Debian' 2>/dev/null | head -c 1)
OVN_FILES = $(if $(or $(findstring /,$(OVN)),$(if $(PLATFORM),,$(HAS_DEBIAN_MIRROR))),deploy/tools/ovn.sh '$(OVN)',true)
build_args = $(foreach name,$(1),$(if $($(name)),--build-arg '$(name)=$($(name))'))
DISTRIBUTIONS := test-start test-kind test-k3s test-rke2
LIFECYCLE := test-ha test-nodes test-overload test-upgrade test-migrate test-plugins test-platforms test-versions test-package test-secondary test-kubevirt test-egress test-racks test-interconnection test-storage test-dpdk
# Scripts that are older than the check.
BEFORE_SHELLCHECK := cli/tests/fake-kubectl.sh cni/build-arm64.sh deploy/scripts/bridges.sh deploy/scripts/flows.sh \
  deploy/scripts/start-ovn-central.sh deploy/scripts/start-ovs-ovn.sh tests/tools/bench-ovsdb.sh tests/tools/fuzz.sh tests/lab/guest-init.sh
export CARGO_TERM_COLOR ?= never
# An error's context says where it arose; a backtrace would bury it.
export RUST_LIB_BACKTRACE ?= 0

.PHONY: $(DISTRIBUTIONS) $(LIFECYCLE) $(SLICES) test-extended test-features test-combined test-faults test-ipv4 test-ipv6 test-ovn test-uml test-sriov test-datapath test-meters test-ipvs test-ipsec test-wireguard test-kubeadm test-cilium build prepare basic-tools e2e-main ci lint-compiled lint-sources lint-tools check-unit doctests site list-parts qualify advisories
.PHONY: release image image-dpdk help kind kind-down lab lab-down check test lint unit e2e test-kernel conformance fuzz tools shim shim-arm64 generate clean bootstrap ui-tools

help: ## List the tasks
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 20

bootstrap:
	@tests/tools/bootstrap.sh
	@tests/tools/build-cache.sh restore

# It shares its dependencies with what is built next.
LAB_PROGRAM_PROFILE := test
lab lab-down: LAB_PROGRAM_PROFILE := dev
$(LAB): bootstrap
	@tests/tools/bootstrap.sh lab
	@echo "== building the lab program"
	@$(CARGO) build -q --workspace --bin lab --profile $(LAB_PROGRAM_PROFILE)

# buildah 1.28 skips a stage that only an argument's default selects, so PROGRAMS is passed.
image: ## Build the image with buildah or docker (IMAGE, PLATFORM, OVN); see docs/start/install.md
	files=$$($(OVN_FILES)) && today=$$(date -u +%F) && \
	  $(BUILD_IMAGE) --file deploy/Dockerfile --tag $(IMAGE) --build-arg PROGRAMS=compiled $${files:+--build-context "ovn-files=$$files"} \
	  --build-arg UPDATED=$$today $(if $(OVN),--build-arg OVN_UPDATED=$$today) $(call build_args,$(IMAGE_ARGS)) $(IMAGE_FLAGS) .

image-dpdk: image ## Build the variant for DPDK nodes, as IMAGE-dpdk; see docs/tasks/dpdk.md
	files=$$($(if $(HAS_DEBIAN_MIRROR),deploy/tools/ovn.sh '',true)) && \
	  $(BUILD_IMAGE) --file deploy/dpdk.Dockerfile --tag $(IMAGE)-dpdk --build-arg WEIR_IMAGE=$(IMAGE) $${files:+--build-context "ovn-files=$$files"} \
	  $(call build_args,WEIR_DEBIAN_MIRROR WEIR_DEBIAN_SNAPSHOT) $(IMAGE_FLAGS) .

release: CARGO_PROFILE ?= shipped
release: image ## Write the image, the chart, the static CLI, SBOMs and checksums to RELEASE_DIR
	@deploy/tools/release.sh $(VERSION) $(RELEASE_DIR) $(IMAGE) $(CONTAINER_TOOL)

kind: ## Create a kind cluster with Weir and the README's example; needs Docker, kind, kubectl and Helm
	@deploy/tools/kind.sh up $(IMAGE)

kind-down: ## Delete that cluster
	@deploy/tools/kind.sh down

lab: $(LAB) ## Start a two-node cluster with Weir and check it
	@$(LAB) demo --nodes 2 --tenant-checks

lab-down: $(LAB) ## Stop that cluster
	@$(LAB) down

tools: $(LAB) ## Install and build what tests need (cached for all clones)
	@$(LAB) tools

check: ## The fast loop, without root: lints, unit tests, and the interfaces of the last release
	@tests/tools/stages.sh lint check-unit

test: ## Unit and integration tests, and the main features on a lab
	@tests/tools/stages.sh prepare unit e2e-main

ci: ## What CI runs: `make test`, every other feature once on a lab, `make test-uml`, the lints and the doctests
	@tests/tools/ci.sh $(LAB) $(E2E_LAB)

# Installing the tools keeps only one CPU busy, and so do parts of the build.
prepare: $(LAB)
	@$(MAKE) --no-print-directory --jobs=2 --old-file=$(LAB) --old-file=bootstrap build basic-tools

basic-tools: $(LAB)
	@$(LAB) tools --basic

test-extended: ## All other tests, in parts (PARTS)
	@tests/tools/stages.sh --keep-going $(addprefix test-,$(PARTS))

list-parts:
	@echo $(addprefix test-,$(PARTS))

qualify: ## Run every test, conformance suite and soak-cluster, or ONLY some, and record the results; resumes. See docs/design/releasing.md
	@tests/tools/qualify.sh 'ci $(addprefix test-,$(OWN_DATAPATH)) $(addprefix uml-,$(UNDER_UML))' '$(patsubst test,ci,$(ONLY))'

advisories: bootstrap ## Check the dependencies against the RustSec database; needs the internet
	@tests/tools/check-deps.sh advisories

# Without MAKEFLAGS, Cargo uses every CPU instead of the two jobs of `prepare`.
build: bootstrap ## Build all programs and tests; target/cargo-timings has the time of each
	@MAKEFLAGS= $(CARGO) test --workspace --no-run $(ALL_TESTS) --timings
	@MAKEFLAGS= $(CARGO) build $(TEST_PROGRAMS) --timings
	@tests/tools/build-cache.sh save

check-unit: bootstrap
	@$(CARGO) build -q $(TEST_PROGRAMS)
	@$(NEXTEST) --profile check --lib --bins --test names --test pages --test module_order

doctests: $(LAB)
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test -q --workspace --doc

lint-tools: bootstrap
	@tests/tools/bootstrap.sh lint

ui-tools: lint-tools
	@cd cli/ui && { [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --silent --no-audit --no-fund; }

site: bootstrap ## Build the manual into target/site/html, and check its links
	@echo "== the manual"
	@tests/tools/site.sh

# Most linters keep only one CPU busy.
lint: bootstrap ui-tools ## Format, clippy, dependency policy, generated files, the manual's links
	@$(MAKE) --no-print-directory --jobs=2 --output-sync --old-file=bootstrap lint-compiled lint-sources

lint-compiled:
	@echo "== clippy"
	@MAKEFLAGS= $(CARGO) clippy -q --workspace --all-targets -- -D warnings
	@MAKEFLAGS= $(CARGO) clippy -q --workspace --test '*' -- -D warnings
	@echo "== documentation of the OVSDB client"
	@MAKEFLAGS= RUSTDOCFLAGS=-Dwarnings $(CARGO) doc -q -p ovsdb --no-deps

lint-sources: site
	@echo "== format"
	@MAKEFLAGS= $(CARGO) fmt --all --check
	@echo "== shellcheck"
	@shellcheck $(filter-out $(BEFORE_SHELLCHECK),$(wildcard $(shell git ls-files --cached --others --exclude-standard '*.sh')))
	@echo "== actionlint"
	@if command -v micromamba >/dev/null; then tests/tools/tool.sh actionlint 1.7.12; fi
	@echo "== go vet"
	@if command -v go >/dev/null; then CGO_ENABLED=0 go vet tests/e2e/tests/domain_names/clients/client.go; fi
	@echo "== eslint, types, and whether cli/ui/dist is current"
	@npm --prefix cli/ui run --silent lint
	@echo "== dependency policy"
	@MAKEFLAGS= tests/tools/check-deps.sh

unit: $(LAB) basic-tools ## Unit, property, golden and integration tests with real OVS and OVN (TEST_FLAGS, for nextest)
	@echo "== unit and integration tests"
	@$(CARGO) build -q $(TEST_PROGRAMS)
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_CNI_TOOLS="$$($(LAB) cni-tools)" WEIR_HELM="$$($(LAB) helm-path)" \
	  $(NEXTEST) $(ALL_TESTS) $(if $(findstring --run-ignored,$(TEST_FLAGS)),--ignore-default-filter,--run-ignored all) $(TEST_FLAGS)

e2e: $(LAB) tools ## End-to-end tests on a separate lab
	@echo "== end-to-end tests"
	@tests/tools/e2e.sh $(LAB) $(E2E_LAB) dual $(E2E_FILES)

e2e-main: $(LAB)
	@echo "== end-to-end tests of the main features"
	@tests/tools/e2e.sh $(LAB) $(E2E_LAB) dual @test

test-features test-combined test-faults: test-%: $(LAB) tools
	@tests/tools/e2e.sh $(LAB) $(E2E_LAB) dual @$*

$(SLICES): test-%: $(LAB) tools
	@SLICE=$(lastword $(subst -, ,$*)) tests/tools/e2e.sh $(LAB) $(E2E_LAB) dual @$(firstword $(subst -, ,$*))

test-ipv4 test-ipv6: test-%: $(LAB) tools
	@tests/tools/e2e.sh $(LAB) $(E2E_LAB)-$* $* @family

$(DISTRIBUTIONS): test-%: $(LAB) tools
	@$(LIFECYCLE_TESTS) distributions::$*::

$(LIFECYCLE): test-%: $(LAB) tools
	@$(LIFECYCLE_TESTS) $*::

test-datapath test-kubeadm test-cilium: test-%: $(LAB) tools
	@$(LIFECYCLE_TESTS) kernel::$*::

test-meters test-ipvs test-ipsec test-wireguard: test-%: $(LAB) tools
	@$(LAB) uml -- $(LIFECYCLE_TESTS) kernel::$*::

# The profile that releases ship. WEIR_LAB_PROFILE=dev compiles much faster.
test-package: export WEIR_LAB_PROFILE ?= shipped

# It rolls back to stand-ins whose OVN is that of Debian's stable suite.
test-migrate: export WEIR_OVN := $(or $(OVN),stable)

.PHONY: test-old-schemas
test-migrate: test-old-schemas
test-old-schemas:
	@$(MAKE) --no-print-directory unit TEST_FLAGS='--run-ignored only an_old_ovn'

test-ovn: $(LAB) tools
	@$(MAKE) --no-print-directory unit OVN=stable TEST_FLAGS='northd:: costs:: kernel::restart::'
	@WEIR_OVN=stable WEIR_NEXT_OVN='$(OVN)' $(LIFECYCLE_TESTS) ovn::
	@$(MAKE) --no-print-directory e2e OVN=stable E2E_FILES='@test @ci services::udp_affinity'

# Any target whose labs are ordinary ones, as in `make uml-test-features`.
uml-%: $(LAB) tools
	@$(LAB) uml -- $(MAKE) --no-print-directory $*

test-uml: uml-e2e-main ## The end-to-end tests of `make test` on the kernel's datapath; `make uml-TARGET` runs others there

# Not nextest, which would boot a kernel for each test.
DAEMON_TESTS = tests/tools/nextest.sh list --workspace --test integration --list-type binaries-only --message-format json | \
  python3 -c 'import json, sys; print(json.load(sys.stdin)["rust-binaries"]["daemon::integration"]["binary-path"])'
test-kernel: $(LAB)
	@program=$$($(DAEMON_TESTS)) && \
	  WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_NM_ROOT="$$($(LAB) nm-root)" WEIR_DATAPATH=system \
	  $(LAB) $(if $(WEIR_GUEST_SUITE),guest,uml) -- env -C daemon "$$program" --include-ignored --skip soak_ --skip measure_ $(addsuffix ::,$(KERNEL_FILES))

test-sriov: $(LAB) tools
	@$(CARGO) build -q $(TEST_PROGRAMS)
	@program=$$($(DAEMON_TESTS)) && \
	  WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_CNI_TOOLS="$$($(LAB) cni-tools)" WEIR_DATAPATH=system \
	  $(LAB) guest --sriov -- env -C daemon "$$program" --ignored virtual_functions::

conformance: $(LAB) tools ## Outside suites (SUITE=network, netpol, services, affinity, networking, cyclonus1, cyclonus2, anp, cnp) or all of Weir's (SUITE=dual, ipv4, ipv6)
	@for suite in $(SUITE); do \
	  echo "== end-to-end tests, $$suite"; tests/tools/e2e.sh $(LAB) $(E2E_LAB)-$$suite $$suite || exit 1; done

conformance-%:
	@$(MAKE) --no-print-directory conformance SUITE=$*

include tests/bench.mk tests/soak.mk

# Needs a nightly toolchain and a C++ compiler.
fuzz: export FUZZ_SECONDS ?= 3600
fuzz: ## Fuzzers of the OVSDB client and the OVN text parsers, FUZZ_SECONDS=3600 each (nightly toolchain)
	@tests/tools/fuzz.sh

shim: ## Build the static CNI executable
	@$(CARGO) rustc -q -p cni --bin kube-ovn --profile dist -- -C target-feature=+crt-static -C relocation-model=static

shim-arm64: bootstrap ## Cross-build it for aarch64 and run it under QEMU
	@cni/build-arm64.sh

generate: ui-tools ## Regenerate the CRDs, the manual's reference pages and cli/ui/dist
	@npm --prefix cli/ui run --silent build
	@$(CARGO) build -q $(TEST_PROGRAMS)
	@target/debug/crds-gen
	@target/debug/manual-gen

clean: ## Remove build output (not the cache that clones share)
	@$(CARGO) clean
