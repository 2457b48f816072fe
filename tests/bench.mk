# The benchmarks. The Makefile at the root includes this file.

# What `make bench-controller` measures; see docs/reference/performance.md.
BENCH_NAME ?= Weir
BENCH_COMMAND ?= target/release/kube-ovn-controller
BENCH_RESULTS := docs/reference/performance
BASELINE_FLAGS = $(if $(BASELINE),--baseline=$(BASELINE) --baseline-ovn=$(BASELINE_OVN))
RIG = WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_LAB_PROGRAM=$(LAB)

.PHONY: bench bench-programs bench-controller bench-rows bench-complete-tenants bench-northd bench-data-plane bench-dpdk bench-tenants bench-last-hop
.PHONY: bench-nodes bench-webhook bench-density bench-flows bench-neighbors bench-scale bench-growth bench-cni bench-proxy
.PHONY: bench-gateway bench-ovsdb

bench: bench-controller bench-rows bench-complete-tenants bench-northd bench-data-plane bench-dpdk bench-tenants bench-last-hop bench-nodes bench-webhook bench-density bench-flows bench-neighbors bench-scale bench-growth bench-cni bench-proxy bench-gateway bench-ovsdb ## All benchmarks; rewrites the tables and plots of docs/reference/performance.md and tests/bench/README.md

bench-programs: $(LAB) tools
	@tests/tools/bootstrap.sh bench
	@$(CARGO) build -q --release --workspace --bin kube-ovn-controller --bin controller-bench

bench-controller: bench-programs ## A controller beside a null writer, on a real API server and OVN (BENCH_NAME, BENCH_COMMAND, BENCH_FLAGS)
	@$(RIG) target/release/controller-bench run $(BENCH_FLAGS) \
	  --name '$(BENCH_NAME)' --output '$(BENCH_RESULTS)/$(shell tr 'A-Z ' a-z- <<<'$(BENCH_NAME)').json' -- $(BENCH_COMMAND)
	@tests/tools/figures.sh summary target/release/controller-bench summary $(BENCH_RESULTS)
	@tests/tools/figures.sh controller target/release/controller-bench report $(BENCH_RESULTS)

bench-rows: bench-programs ## What Weir's rows cost OVN in large clusters, beside an earlier release (BASELINE, BASELINE_OVN)
	@$(RIG) tests/tools/figures.sh rows target/release/controller-bench rows $(BASELINE_FLAGS) -- $(BENCH_COMMAND)

bench-complete-tenants: bench-programs ## What one more of 2,000 tenants costs northd, and another tenant's revocations (BASELINE, BASELINE_OVN)
	@$(RIG) tests/tools/figures.sh complete-tenants target/release/controller-bench rows --shapes=networks,routed $(BASELINE_FLAGS) -- $(BENCH_COMMAND)

bench-northd: bench-programs ## ovn-northd's CPU time for one change, with and without its shortcuts
	@$(RIG) tests/tools/figures.sh northd target/release/controller-bench rows --shapes=northd -- $(BENCH_COMMAND)

bench-data-plane: export WEIR_LAB_PROFILE ?= release
bench-data-plane: $(LAB) tools ## Throughput, requests and connections on kernel nodes, beside plain routing and plain OVS
	@tests/tools/figures.sh data-plane $(LIFECYCLE_TESTS) kernel::data_plane::

bench-dpdk: $(LAB) tools ## The packet rate of a vhost-user port beside that of a veth
	@tests/tools/figures.sh dpdk $(LIFECYCLE_TESTS) --run-ignored only dpdk::

bench-tenants: bench-programs ## Up to 1,000 tenants, and then one more, on a real API server and OVN
	@$(RIG) tests/tools/figures.sh tenants target/release/controller-bench tenants -- $(BENCH_COMMAND)

bench-last-hop: bench-programs ## From a new policy or endpoint to packets, at 10,000 pods and Services
	@$(RIG) tests/tools/figures.sh last-hop target/release/controller-bench last-hop -- $(BENCH_COMMAND)

bench-nodes: bench-programs ## 1,000 nodes, with and without southbound relays
	@$(RIG) tests/tools/figures.sh nodes target/release/controller-bench nodes -- $(BENCH_COMMAND)

bench-webhook: bench-programs ## Requests with and without the admission webhook, among 1,000 subnets
	@$(RIG) tests/tools/figures.sh webhook target/release/controller-bench webhook -- $(BENCH_COMMAND)

bench-density: export WEIR_LAB_PROFILE ?= release
bench-density: $(LAB) tools ## Pod starts and new policies on a two-node lab, after kube-burner's workloads
	@tests/tools/figures.sh density $(LIFECYCLE_TESTS) density::

bench-flows: export WEIR_LAB_PROFILE ?= release
bench-flows: $(LAB) tools ## What flow records and domain names in policies cost, on a two-node lab
	@tests/tools/figures.sh flows $(LIFECYCLE_TESTS) flows::

bench-neighbors: export WEIR_LAB_PROFILE ?= release
bench-neighbors: $(LAB) tools ## What a tenant at its limits costs another, on a two-node lab
	@tests/tools/figures.sh neighbors $(LIFECYCLE_TESTS) neighbors::

bench-scale: bootstrap ## The controller's core in memory: 150,000 pods, 10,000 Services and policies; IPAM
	@$(CARGO) bench -q --workspace --bench ipam
	@tests/tools/figures.sh scale $(CARGO) bench -q --workspace --bench scale

bench-growth: bootstrap ## The core's work for one change of each kind, among 500 and 5,000 objects
	@WEIR_BENCH_ONLY=growth tests/tools/figures.sh growth $(CARGO) bench -q --workspace --bench scale

bench-cni: $(LAB) tools shim ## Time CNI ADD and DEL against real OVS and OVN
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_BENCH_PLUGIN="$(CURDIR)/target/dist/kube-ovn" \
	  tests/tools/figures.sh cni $(CARGO) bench -q --workspace --bench add

bench-proxy: $(LAB) tools ## The kube-proxy replacement beside kube-proxy, at 1,000 and 10,000 Services
	@WEIR_OVS_ROOT="$$($(LAB) ovs-root)" WEIR_KUBE_PROXY="$$($(LAB) programs)/kube-proxy" \
	  tests/tools/figures.sh proxy $(CARGO) bench -q --workspace --bench proxy

bench-gateway: $(LAB) tools ## Time and memory of the gateway agent with 100 and 1,000 NAT rules
	@tests/tools/figures.sh gateway $(CARGO) bench -q --workspace --bench apply

bench-ovsdb: $(LAB) tools ## Compare the OVSDB client with ovn-nbctl and Python; see tests/bench/README.md
	@tests/tools/bench-ovsdb.sh
