# The one list of tasks. `make help` prints it.
#
# Two of them do all set-up on a fresh Debian 12 machine (root, Go and Rust
# present): `make lab` and `make test`.

SHELL := /bin/bash
CARGO ?= cargo
LAB := target/debug/lab
# Clusters of different tasks stand side by side.
E2E_LAB ?= e2e
# The end-to-end tests that `make test` has time for; `make conformance SUITE=dual` runs all.
E2E_FILES ?= churn faults networks node policies restart routing security services::cluster_ips traffic \
  underlay::physical validation
# network and netpol are Kubernetes' e2e suite; dual, ipv4 and ipv6 are Weir's, on a lab of that family.
SUITE ?= network netpol
# Tests of the agent that `make test-kernel` runs: those that the datapath matters to.
KERNEL_FILES ?= kernel agent_traffic exit heal_switch leaving limits limits_lost limits_node mtu ovn plug plug_ahead \
  plug_bypass plug_crash plug_kinds plug_mend shortcut underlay underlay_agent underlay_gateway \
  underlay_obstacles underlay_pods
export CARGO_TERM_COLOR ?= never

.PHONY: help lab lab-down check test lint unit e2e test-kernel conformance bench bench-ovsdb soak soak-e2e fuzz tools shim shim-arm64 generate clean bootstrap shim shim-arm64

help: ## This list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 20

bootstrap:
	@scripts/bootstrap.sh

$(LAB): bootstrap
	@echo "== building the lab program"
	@$(CARGO) build -q -p lab

lab: $(LAB) ## A real two-node cluster with Weir, and a table that shows what works
	@$(LAB) demo --nodes 2

lab-down: $(LAB) ## End what `make lab` started
	@$(LAB) down

tools: $(LAB) ## Install and build what tests need (cached for all clones)
	@$(LAB) tools

check: lint ## The fast loop: lints and the unit tests that need neither OVS nor a lab
	@$(CARGO) test -q --workspace --exclude e2e --lib -- --skip real::

test: ## All tests: lints, unit, integration, end to end
	@for stage in lint unit e2e; do \
	  SECONDS=0; $(MAKE) --no-print-directory $$stage || exit; echo "== $$SECONDS s: $$stage"; done

lint: bootstrap ## Format, clippy, dependency policy, generated files
	@echo "== format"
	@$(CARGO) fmt --all --check
	@echo "== clippy"
	@$(CARGO) clippy -q --workspace --all-targets -- -D warnings
	@echo "== shellcheck"
	@shellcheck scripts/e2e.sh scripts/bootstrap.sh
	@echo "== documentation of the OVSDB client"
	@RUSTDOCFLAGS=-Dwarnings $(CARGO) doc -q -p ovsdb --no-deps
	@echo "== dependency policy"
	@scripts/check-deps.sh

unit: $(LAB) tools ## Unit, property, golden and integration tests (real daemons, real namespaces)
	@echo "== unit and integration tests"
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_CNI_TOOLS="$$($(LAB) cni-tools)" $(CARGO) test --workspace --exclude e2e --no-fail-fast

e2e: $(LAB) tools ## End-to-end tests on a lab of their own
	@echo "== end-to-end tests"
	@scripts/e2e.sh $(LAB) $(E2E_LAB) dual $(E2E_FILES)

test-kernel: $(LAB) ## The agent on Debian's kernel in QEMU: its datapath, VLANs, bonds, netem, NetworkManager
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_NM_ROOT="$$($(LAB) nm-root)" WEIR_DATAPATH=system \
	  $(CARGO) test --config 'target."cfg(unix)".runner = ["$(abspath $(LAB))", "guest", "--"]' \
	  --workspace --exclude e2e --no-fail-fast --test integration \
	  -- --include-ignored --skip soak_ --skip measure_ $(addsuffix ::,$(KERNEL_FILES))

conformance: $(LAB) tools ## Kubernetes' e2e suite (SUITE=network, netpol) or all of Weir's (SUITE=dual, ipv4, ipv6)
	@for suite in $(SUITE); do \
	  echo "== end-to-end tests, $$suite"; scripts/e2e.sh $(LAB) $(E2E_LAB)-$$suite $$suite || exit 1; done

bench: bench-ovsdb bench-cni bench-controller ## All benches; figures are in docs/performance.md and docs/ovsdb.md

bench-ovsdb: $(LAB) tools ## The OVSDB client side by side with ovn-nbctl and Python (docs/ovsdb.md)
	@scripts/bench-ovsdb.sh

bench-cni: $(LAB) tools shim ## ADD and DEL measured from exec to exit, on a node with the real OVS and OVN
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_BENCH_PLUGIN="$(CURDIR)/target/dist/kube-ovn" $(CARGO) bench -q -p daemon --bench add

bench-controller: $(LAB) tools ## The controller at scale: 150,000 pods (WEIR_BENCH_PODS, _NODES, _SUBNETS), 10,000 Services and policies; IPAM
	@$(CARGO) bench -p controller --bench ipam
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) bench -p controller --bench scale

soak: soak-ovsdb soak-cni soak-controller soak-e2e shim-arm64 ## Long runs of everything that can be run for long

soak-ovsdb: $(LAB) tools ## The OVSDB client on real clusters (WEIR_LEADER_CHANGES=200, WEIR_CUTS=40, ...)
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test -p ovsdb --tests --no-fail-fast -- --ignored --nocapture --test-threads=1 soak_

soak-cni: $(LAB) tools ## The first pings of a thousand ADDs, five hundred pods at once
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test -q -p daemon --test integration -- --ignored --nocapture --test-threads=1 soak_

soak-e2e: export WEIR_OUTAGE_SECONDS ?= 600
soak-e2e: export WEIR_RECREATIONS ?= 1000
soak-e2e: export WEIR_BURST ?= 500
soak-e2e: $(LAB) tools ## In a cluster: ten minutes without databases, 1,000 pods made anew, 500 at once
	@scripts/e2e.sh $(LAB) $(E2E_LAB)-soak dual outage scale

# The simulator optimised, or a thousand seeds would take a day.
soak-controller: export WEIR_SIM_SEEDS ?= 1000
# Others each time; WEIR_SIM_FIRST=N runs them again.
soak-controller: export WEIR_SIM_FIRST ?= $(shell date +%s)
soak-controller: bootstrap ## The simulator with many seeds (WEIR_SIM_SEEDS=1000, from WEIR_SIM_FIRST)
	@echo "== seeds $$WEIR_SIM_FIRST and the $$WEIR_SIM_SEEDS after it"
	@$(CARGO) test --release -p controller --lib sim:: -- --skip real

# Needs a nightly toolchain and a C++ compiler.
fuzz: export FUZZ_SECONDS ?= 3600
fuzz: ## Fuzzers of the OVSDB client and the OVN text parsers, FUZZ_SECONDS=3600 each (nightly toolchain)
	@scripts/fuzz.sh

shim: ## The CNI executable, linked statically
	@$(CARGO) rustc -q -p cni --bin kube-ovn --profile dist -- -C target-feature=+crt-static -C relocation-model=static

shim-arm64: bootstrap ## The same for aarch64, cross-built and tried under emulation
	@cni/build-arm64.sh

generate: ## Write the generated files again (CRDs)
	@$(CARGO) run -q -p crds --bin crds-gen

clean: ## Remove build output (not the cache that clones share)
	@$(CARGO) clean
