# `make help` lists the targets.

SEEDS ?= 2000
FIRST_SEED ?=
ONLY ?=
ARGS ?=
PREFIX ?= $(HOME)/.local
CARGO ?= cargo
# The recipes look for the programs here, wherever the user's settings put the output of other projects.
export CARGO_TARGET_DIR = $(CURDIR)/target
GREGOR = target/debug/gregor
# With EDIT=1, a development build compiles only what an edit has changed, and its simulated runs are slower.
ifneq ($(filter-out 0,$(EDIT)),)
export RUSTC_WORKSPACE_WRAPPER = $(CURDIR)/.cargo/rustc-incremental
endif
# `cluster`, `interop`, `conformance`, `upgrade-test` and `sweep` run the development build, or with RELEASE=1 an optimised one.
OPTIMISED = $(filter-out 0,$(RELEASE))
SERVER = $(if $(OPTIMISED),target/release/gregor,$(GREGOR))
SIMULATOR = $(if $(OPTIMISED),target/gregor-sim,$(GREGOR))
# With PGO=1, `release` and the targets that need it build a profile-guided server.
PROFILE_GUIDED = $(filter-out 0,$(PGO))
REFUSE_PGO = $(if $(PROFILE_GUIDED),$(error the static program and the image have no profile-guided build: leave PGO=1 out))
# Every development target selects the same packages and features, so that all of them share one build.
DEVELOPMENT = --workspace
# This package depends on all others, so selecting it as well gives any package the features of that build.
SAME_FEATURES = -p gregor-sim-program
# The make of macOS, version 3.81, lacks this option.
OUTPUT_SYNC = $(if $(filter output-sync,$(.FEATURES)),--output-sync=target)
# The benchmark program is a workspace of its own.
BENCH_MANIFEST = --manifest-path tests/bench/Cargo.toml
BENCH_BUILD = $(BENCH_MANIFEST) --target-dir target/bench --locked
BENCH = $(CARGO) run $(BENCH_BUILD) --release --
# So are the tests with threads.
THREADS_MANIFEST = --manifest-path tests/threads/Cargo.toml
THREADS_BUILD = $(THREADS_MANIFEST) --target-dir target/threads --locked
STATIC = $(shell uname -m)-unknown-linux-gnu
CHART_FILES = packaging/helm/gregor/files
# The files of a release.
DIST = target/dist
VERSION = $(shell packaging/version)
IMAGE_FILE = $(DIST)/gregor-image-$(VERSION)-$(shell uname -m).tar

.DEFAULT_GOAL := help
.PHONY: help build server simulator release install dist static image cluster quick test test-threads test-clusters \
	test-sim-clusters test-crates test-examples test-slow check check-format check-lints dist-image packages draft-release check-packages check-workflows \
	check-production check-scripts check-installed check-chart check-docs check-alerts deny scenarios sweep score mutants interop conformance calibrate upgrade-test deb \
	interop-searches book testkit bench bench-partitions bench-growth bench-cold-reads bench-simulator bench-commands soak check-bench check-bench-lints fmt fix bless verify clean

# A line that starts with `##@` is a heading, and the text after `##` describes a target.
help:
	@awk '/^##@ / { printf "%s%s:\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  make %-17s %s\n", substr($$1, 1, length($$1) - 1), substr($$0, index($$0, "## ") + 3) }' \
		$(MAKEFILE_LIST)

##@ Start here

# The development build leaves the commands unoptimised, but not what a simulated run executes.
install: release $(if $(OPTIMISED),simulator) ## Install a release build of gregor, and gregor-sim, in PREFIX/bin; PREFIX=~/.local, RELEASE=1
	$(if $(OPTIMISED),,$(CARGO) build $(DEVELOPMENT) --bin gregor-sim)
	install -d $(DESTDIR)$(PREFIX)/bin
	install target/gregor $(if $(OPTIMISED),target/gregor-sim,$(GREGOR)-sim) $(DESTDIR)$(PREFIX)/bin
	@$(if $(DESTDIR),,packaging/check-path $(PREFIX)/bin)

cluster: server ## Start three local nodes with data under ./gregor-data; Ctrl-C stops them; RELEASE=1
	$(SERVER) cluster start -n 3 --foreground

build: ## Build gregor and its simulator, gregor-sim, in target/debug; EDIT=1 builds incrementally
	$(CARGO) build $(DEVELOPMENT)

# A part of `build`, with the same features: everything but the simulator.
server: $(if $(OPTIMISED),release)
	$(if $(OPTIMISED),,$(CARGO) build $(DEVELOPMENT) --bin gregor)

# Tests of real sockets and processes mostly wait, so two tests share a core.
quick test: export RUST_TEST_THREADS ?= $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))

quick: export GREGOR_INCREMENTAL = $(CURDIR)/target/incremental
quick: ## Run the unit tests and tidy; ONLY=groups selects a crate, and ARGS=rebalance the tests with that name
	$(CARGO) test $(if $(ONLY),-p gregor-$(ONLY) $(SAME_FEATURES),$(DEVELOPMENT)) --lib --quiet -- $(ARGS)

test: ## Run the everyday tests, which need only Rust: unit, property, golden, tidy, real cluster, scenarios, determinism
	$(CARGO) build $(DEVELOPMENT) --bins --tests --examples
	@$(MAKE) --no-print-directory --jobs=4 --keep-going $(OUTPUT_SYNC) test-clusters test-sim-clusters test-crates test-examples

# The four parts of `test` run at once, and those that compute yield the CPU to the real clusters, which have timeouts.
# `+` lets one part print as it runs; the others print when they end. Cargo has nothing to build, and needs no job slots.
test-clusters:
	MAKEFLAGS= $(CARGO) test -p gregor $(SAME_FEATURES) --test cluster --quiet

# The few tests of real clusters that need gregor-sim. Two at a time add little to the load of the others.
test-sim-clusters:
	MAKEFLAGS= $(CARGO) test $(DEVELOPMENT) --test simulator --quiet -- real_clusters:: --test-threads=2

test-crates:
	+MAKEFLAGS= nice -n 5 $(CARGO) test $(DEVELOPMENT) --exclude gregor --no-fail-fast --quiet -- --skip slow:: --skip real_clusters::

test-examples:
	nice $(GREGOR) sim run examples/ci/scenarios

fmt: ## Format the code
	$(CARGO) fmt --all
	$(CARGO) fmt $(BENCH_MANIFEST)
	$(CARGO) fmt $(THREADS_MANIFEST) --all

bless: build ## Accept changed snapshots; review them first
	cp packaging/prometheus/alerts.yml $(CHART_FILES)/alerts.yml
	cp packaging/grafana/gregor.json $(CHART_FILES)/dashboard.json
	INSTA_UPDATE=always GREGOR_BLESS=1 $(CARGO) test $(DEVELOPMENT) --quiet

verify: check test test-slow test-threads scenarios ## Run everything that should pass before a push
	$(GREGOR) sim selftest sweep --seeds 50 --twice

##@ More tests

# With `test`, this runs the first seed of every scenario. `make verify` runs all seeds, twice, and a sweep.
test-slow: build ## Run what `make test` leaves out: regressions, incidents, pinned mutants and the longest tests
	$(CARGO) test $(DEVELOPMENT) --tests --no-fail-fast --quiet -- slow::
	$(GREGOR) sim selftest pins

test-threads: ## Run the locks and the hand-offs between threads in many orders of their threads; ARGS=disk_lock
	$(CARGO) test $(THREADS_BUILD) --quiet -- $(ARGS)

INTEROP_VENV = $(or $(GREGOR_INTEROP),tests/interop/target)/python
$(INTEROP_VENV)/installed: tests/interop/python/requirements.txt .python-version
	python3 -m venv --clear $(INTEROP_VENV)
	$(INTEROP_VENV)/bin/pip install --quiet -r $<
	touch $@

interop: $(if $(OPTIMISED),release,build) $(INTEROP_VENV)/installed ## Run real clients and Kafka's tools against real clusters; ONLY='groups and java', WORKERS=3
	GREGOR=$(SERVER) $(INTEROP_VENV)/bin/pytest tests/interop -m 'not full_search' -k '$(ONLY)' \
		-n $(or $(WORKERS),auto) --dist worksteal

interop-searches: $(if $(OPTIMISED),release,build) $(INTEROP_VENV)/installed ## Run whole searches of broken and correct services, for hours; ONLY=outbox
	GREGOR=$(SERVER) $(INTEROP_VENV)/bin/pytest tests/interop -m full_search -k '$(ONLY)' \
		-n $(or $(WORKERS),auto) --dist worksteal

conformance: $(if $(OPTIMISED),release,server) ## Run Apache Kafka's own integration tests on gregor; ONLY=TransactionsTest, ARGS=--resume
	GREGOR=$(SERVER) tests/conformance/run $(ARGS) $(if $(ONLY),'$(ONLY)')

calibrate: build ## Measure scenarios on Apache Kafka with real clients, and store the outcomes; ONLY=random/
	tests/calibration/run $(ARGS) $(ONLY)

# Without an old build the script refuses, so nothing needs to be built.
upgrade-test: $(if $(OLD)$(FROM),server) ## Roll a cluster under load from another build to this one, and back; OLD=program or FROM=commit
	@NEW=$(SERVER) tests/interop/upgrade

##@ Searching for bugs with the simulator

simulator: ## Build the optimised simulator, at target/gregor-sim
	$(CARGO) build --profile simulator -p gregor-sim-program
	packaging/strip target/simulator/gregor-sim target/gregor-sim

scenarios: build ## Run every scenario twice with its seeds; ONLY=isr selects one folder
	$(GREGOR) sim selftest scenarios $(if $(ONLY),scenarios/$(ONLY)) --twice

sweep: $(if $(OPTIMISED),simulator,build) ## Search for bugs with random scenarios; SEEDS=2000, FIRST_SEED=1, RELEASE=1
	$(SIMULATOR) sim selftest sweep --seeds $(SEEDS) $(if $(FIRST_SEED),--first-seed $(FIRST_SEED)) --twice-every 20 $(ARGS)

mutants: build ## Show which invariant catches each deliberate bug, and after how many seeds
	$(GREGOR) sim selftest mutants $(ARGS)

# `cargo install` has no `--cfg madsim`, and a failure in CI must replay with it too. Any RUSTFLAGS replace that flag.
HASHED_SWEEP = sim selftest sweep --seeds 50 --hashes $(ARGS)
check-installed: build ## Check that seeds give the same runs after `cargo install` as in the development build; ARGS='--first-seed 51'
	RUSTFLAGS= $(CARGO) install --locked --path sim/program --profile simulator --root target/installed \
		--target-dir target/installed/build
	target/installed/bin/gregor-sim sim selftest mutants canaries
	$(GREGOR)-sim $(HASHED_SWEEP) >target/installed/development.txt
	target/installed/bin/gregor-sim $(HASHED_SWEEP) >target/installed/installed.txt
	cd target/installed && grep -E '  [0-9a-f]{32}$$' development.txt | sort >hashes.txt && test -s hashes.txt
	cd target/installed && grep -E '  [0-9a-f]{32}$$' installed.txt | sort | diff hashes.txt -

score: ## Count the held-out mutants that the search catches in 20 CPU minutes, and require 60%; ARGS='tuning --cpu 5m'
	sim/with-mutants $(CARGO) test $(DEVELOPMENT) --features auto-mutants --test mutate --quiet
	sim/with-mutants $(CARGO) build $(DEVELOPMENT) --features auto-mutants --bin gregor-sim
	$(GREGOR)-sim sim selftest score $(or $(ARGS),--min 60)

##@ Checks and upkeep

check: check-format check-scripts check-chart check-production check-lints check-docs check-bench ## Check formatting, the production build, lints and docs

check-format:
	$(CARGO) fmt --all --check
	$(CARGO) fmt $(BENCH_MANIFEST) --check
	$(CARGO) fmt $(THREADS_MANIFEST) --all --check

# Users copy the chart's folder, so it has copies of these files and no links. `make bless` renews them.
check-chart:
	cmp packaging/prometheus/alerts.yml $(CHART_FILES)/alerts.yml
	cmp packaging/grafana/gregor.json $(CHART_FILES)/dashboard.json

check-production:
	$(CARGO) clippy --quiet -- -D warnings

check-lints:
	$(CARGO) clippy --workspace --features auto-mutants --all-targets --quiet -- -D warnings

check-scripts: ## Lint the Python, shell, Go and JavaScript that was added after 0.2.0; needs shellcheck
	.ci/lint

check-docs:
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --features auto-mutants --no-deps --quiet

check-bench-lints:
	$(CARGO) clippy $(BENCH_BUILD) --all-targets --quiet -- -D warnings

check-bench: check-bench-lints
	$(CARGO) test $(BENCH_BUILD) --quiet

check-alerts: ## Check the Prometheus alerting rules and run their tests; needs promtool
	promtool check rules packaging/prometheus/alerts.yml
	promtool test rules packaging/prometheus/alerts.test.yml

check-workflows: ## Check the workflows, the Compose files and the scripts of a release; needs actionlint, shellcheck and PyYAML
	packaging/compose/check
	actionlint .github/workflows/*.yml sim/deployment-check/src/init/workflow.yml
	shellcheck $(addprefix packaging/,archive cache-key check check-path gate install packages pgo sha256 strip version) \
		.cargo/rustc* testkit/build testkit/node/bin/gregor sim/with-mutants $(CHART_FILES)/*.sh

deny: ## Check the dependencies' licences, sources and advisories; needs cargo-deny
	$(CARGO) deny check

fix: ## Format the code and apply lint fixes
	$(CARGO) clippy $(DEVELOPMENT) --all-targets --fix --allow-dirty --allow-staged --quiet
	$(MAKE) --no-print-directory fmt

clean: ## Remove all build output
	$(CARGO) clean

##@ Benchmarks

bench: release ## Compare gregor with a warm Apache Kafka, in target/bench/results; ARGS='--cases single-16c'
	$(BENCH) compare $(ARGS)

bench-partitions: release ## Measure idle CPU, memory, restart and failover by partitions; ARGS='--counts 100,1000'
	$(BENCH) partitions $(ARGS)

bench-growth: release ## Measure large groups, transactions and compaction at several sizes; ARGS='--cases compaction'
	$(BENCH) growth $(ARGS)

bench-cold-reads: release ## Compare reads from tiered storage with local ones; needs minio; ARGS='--partitions 100'
	tests/bench/cold-reads $(ARGS)

bench-commands: release ## Measure the commands, the console, the registry and the test libraries; needs kcat and jq; ARGS='--cases produce'
	tests/bench/commands $(ARGS)

bench-simulator: build ## Compare the simulator's CPU time and memory with another build; ARGS='--old FILE --cases usual'
	tests/bench/simulator $(ARGS)

soak: release ## Look for lost records and leaks under transactions, churn and kills; ARGS='--minutes 45'
	$(BENCH) soak $(ARGS)

##@ Releases

release: ## Build the optimised server, without the simulator, at target/gregor; PGO=1 makes it profile-guided
	$(if $(PROFILE_GUIDED),CARGO='$(CARGO)' packaging/pgo,$(CARGO) build --release)
	packaging/strip target/release/gregor target/gregor

# Without a dynamic linker getrandom cannot look up the C library's function, and would need /dev/urandom.
static: ## Build a statically linked release, at target/gregor-static
	$(REFUSE_PGO)
	RUSTFLAGS='-C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"' $(CARGO) build --release -p gregor --target $(STATIC)
	packaging/strip target/$(STATIC)/release/gregor target/gregor-static
	@if target/gregor-static --version | grep -q simulator; then echo "the simulator leaked into target/gregor-static"; exit 1; fi
	@if readelf -d target/gregor-static | grep -q NEEDED; then echo "target/gregor-static needs shared libraries"; exit 1; fi

image: ## Build the container image gregor
	$(REFUSE_PGO)
	docker build -f packaging/docker/Dockerfile -t gregor .

deb: release simulator ## Build a Debian package with gregor and gregor-sim, in target/
	packaging/deb/build

testkit: release simulator ## Build the test libraries in target/testkit; ONLY='python java' selects languages
	testkit/build target/gregor target/testkit $(ONLY)

book: ## Build the documentation as a web site, in target/book/html; needs mdbook
	packaging/book

dist: release simulator ## Build a release archive with both programs, in target/dist
	packaging/check target
	packaging/archive target $(DIST)

dist-image: image ## Check that the container image serves, and save it in target/dist
	docker run --rm gregor gregor test -n 1 -- gregor topic create orders
	docker tag gregor gregor:$(VERSION)
	mkdir -p $(DIST)
	docker save --output $(IMAGE_FILE) gregor:$(VERSION)
	gzip --force $(IMAGE_FILE)

packages: ## Build the wheels, the jar, the npm package and SHA256SUMS from the archives in target/dist
	packaging/packages $(DIST)

check-packages: $(INTEROP_VENV)/installed ## Install the files in target/dist as a user does, and run tests with them
	GREGOR_DIST=$(DIST) $(INTEROP_VENV)/bin/pytest tests/interop/test_packages.py

draft-release: ## Upload target/dist to a draft release on GitHub; TAG=v0.3.0; needs gh
	@[ "$$TAG" = v$(VERSION) ] || { echo "the tag of this source must be v$(VERSION), not '$$TAG'"; exit 1; }
	gh release create v$(VERSION) $(DIST)/* --draft --verify-tag --generate-notes
