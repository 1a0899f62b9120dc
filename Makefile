# `make help` lists the targets. CI runs `make test`.

SEEDS ?= 500
ONLY ?=
CARGO ?= cargo
GREGOR = target/debug/gregor
STATIC = $(shell uname -m)-unknown-linux-gnu

.DEFAULT_GOAL := help
.PHONY: help build simulator simulator-pgo release static image cluster test check scenarios sweep selftest auto-mutants interop upgrade-test deb sim-bench fmt fix bless verify clean

help: ## List these targets
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  make %-14s %s\n", $$1, $$2}'

build: ## Build gregor with the simulator, at target/debug/gregor
	$(CARGO) build -p cli

simulator: ## Build the optimised simulator, at target/gregor-sim
	$(CARGO) build --profile simulator -p cli --features mimalloc
	packaging/strip target/simulator/gregor target/gregor-sim

simulator-pgo: ## Build it with profile-guided optimisation, at target/gregor-pgo; needs llvm-profdata
	CARGO="$(CARGO)" sim/build-pgo

release: ## Build the server for deployment, without the simulator, at target/gregor
	RUSTFLAGS= $(CARGO) build --release -p cli
	packaging/strip target/release/gregor target/gregor
	@if nm -D --defined-only target/gregor | grep -qE ' (getentropy|clock_gettime)$$'; then echo "the simulator leaked into target/gregor"; exit 1; fi

# Without a dynamic linker getrandom cannot look up the C library's function, and would need /dev/urandom.
static: ## Build a statically linked release, at target/gregor-static
	RUSTFLAGS='-C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"' $(CARGO) build --release -p cli --target $(STATIC)
	packaging/strip target/$(STATIC)/release/gregor target/gregor-static
	@if target/gregor-static --version | grep -q simulator; then echo "the simulator leaked into target/gregor-static"; exit 1; fi
	@if readelf -d target/gregor-static | grep -q NEEDED; then echo "target/gregor-static needs shared libraries"; exit 1; fi

image: ## Build the container image gregor
	packaging/compose/check
	docker build -f packaging/docker/Dockerfile -t gregor .

cluster: release ## Start three local nodes with data under ./gregor-data; Ctrl-C stops them
	target/gregor cluster start -n 3 --foreground

# The tests run the first seed of every scenario: `make scenarios` runs all seeds, twice. Tests of real sockets and
# processes mostly wait, so two tests share a core.
test: export RUST_TEST_THREADS ?= $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))
test: ## Run all tests that need only Rust: unit, property, golden, tidy, real cluster, scenarios, determinism
	$(CARGO) test --profile ci --workspace --quiet
	target/ci/gregor sim run --pins-only
	target/ci/gregor sim sweep --seeds 10 --twice

check: ## Check formatting, lints, docs, and the build without the simulator
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --quiet -- -D warnings
	RUSTFLAGS= $(CARGO) check --release -p cli --quiet
	RUSTDOCFLAGS="-D warnings --cfg madsim" $(CARGO) doc --workspace --no-deps --quiet

scenarios: build ## Run every scenario twice with its seeds; ONLY=isr selects one folder
	$(GREGOR) sim run $(ONLY) --twice

sweep: build ## Run random scenarios twice and compare their trace hashes; SEEDS=500
	$(GREGOR) sim sweep --seeds $(SEEDS) --twice

selftest: build ## Run the mutation tests: which invariant catches each mutant, and after how many seeds
	$(GREGOR) sim selftest

auto-mutants: build ## Test 300 generated mutants against the unit tests and 200 seeds
	$(GREGOR) sim selftest --auto 300

interop: release ## Run real clients and Kafka's tools against a three-node cluster
	tests/interop/run

upgrade-test: release ## Upgrade a cluster from an earlier version under load, and roll it back; FROM=commit
	tests/interop/upgrade

deb: release simulator ## Build a Debian package with gregor and gregor-sim, in target/
	packaging/deb/build

sim-bench: simulator ## Measure the simulator's speed and the cost of its checks
	target/gregor-sim sim bench

fmt: ## Format the code, including the API modules that cargo fmt misses
	$(CARGO) fmt --all

fix: ## Format the code and apply lint fixes
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged --quiet
	$(MAKE) --no-print-directory fmt

bless: build ## Accept changed snapshots; review them first
	INSTA_UPDATE=always GREGOR_BLESS=1 $(CARGO) test --workspace --quiet

verify: check test scenarios ## Run everything that should pass before a push
	$(GREGOR) sim sweep --seeds 50 --twice

clean: ## Remove all build output
	$(CARGO) clean
