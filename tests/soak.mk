# The long-running tests. The Makefile at the root includes this file.

SOAKS := soak-upgrade soak-faults soak-memory soak-planted
# One seed each, so that the qualification can resume between them.
SOAK_SEEDS := $(foreach n,1 2 3 4 5,soak-faults-$(n))

.PHONY: $(SOAKS) $(SOAK_SEEDS) soak soak-cluster soak-ovsdb soak-cni soak-e2e soak-controller soak-isolation soak-northd

soak: soak-cluster soak-ovsdb soak-cni soak-controller soak-isolation soak-northd soak-e2e shim-arm64 ## All long-running tests, and the arm64 build

soak-cluster: $(SOAKS) ## Random changes and faults on three nodes with every feature on (WEIR_SOAK_SEEDS="1 2 3 4 5")

$(SOAKS): soak-%: $(LAB) tools
	@$(LIFECYCLE_TESTS) soak::$*

$(SOAK_SEEDS): soak-faults-%: $(LAB) tools
	@WEIR_SOAK_SEEDS=$* $(LIFECYCLE_TESTS) soak::faults

soak-ovsdb: $(LAB) tools ## The OVSDB client on real clusters (WEIR_LEADER_CHANGES=200, WEIR_CUTS=40, ...)
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test -p ovsdb --test integration --no-fail-fast -- --ignored --nocapture --test-threads=1 soak_

soak-cni: $(LAB) tools ## 1,000 ADD and DEL cycles, and bursts of up to 500 pods
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test -q -p daemon --test integration -- --ignored --nocapture --test-threads=1 soak_

soak-e2e: export WEIR_LAB_PROFILE ?= release
soak-e2e: export WEIR_OUTAGE_SECONDS ?= 600
soak-e2e: export WEIR_RECREATIONS ?= 1000
soak-e2e: export WEIR_BURST ?= 500
soak-e2e: $(LAB) tools ## In a cluster: a ten-minute database outage, 1,000 recreated pods, a burst of 500
	@tests/tools/e2e.sh $(LAB) $(E2E_LAB)-soak dual outage scale

# A release build, since 1,000 seeds would otherwise take a day.
soak-controller: export WEIR_SIM_SEEDS ?= 1000
# New seeds on each run; WEIR_SIM_FIRST=N repeats a run.
soak-controller: export WEIR_SIM_FIRST ?= $(shell date +%s)
soak-controller: bootstrap ## The simulator with many seeds (WEIR_SIM_SEEDS=1000, from WEIR_SIM_FIRST)
	@echo "== seeds $$WEIR_SIM_FIRST and the $$WEIR_SIM_SEEDS after it"
	@$(CARGO) test --release -p controller-core --lib sim:: -- --skip real

soak-isolation: export WEIR_ISOLATION_SEEDS ?= 300
soak-isolation: export WEIR_ISOLATION_FIRST ?= $(shell date +%s)
soak-isolation: $(LAB) tools ## Tenant isolation on random mixes of features (WEIR_ISOLATION_SEEDS=300, from WEIR_ISOLATION_FIRST)
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test --workspace --test integration -- isolation::a_restricted_tenant isolation::connections isolation::routed

soak-northd: export WEIR_NORTHD_SEEDS ?= 200
soak-northd: $(LAB) tools ## The incremental results of ovn-northd and ovn-controller against a recompute (WEIR_NORTHD_SEEDS=200, from WEIR_NORTHD_FIRST)
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" $(CARGO) test --workspace --test integration -- recompute::
