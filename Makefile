.DEFAULT_GOAL := help
.PHONY: help demo masters stop-masters test test-root test-long build-hosts test-hosts test-samples check-install interop tls model mutants simulate simulate-fleet chaos test-compose test-servers test-valkey lint docs features msrv licences platforms bench bench-regression bench-recovery bench-core bench-instructions bench-life ci

# Where scripts/need links Valkey under Redis's names, on a machine without Redis.
export PATH := $(PATH):$(CURDIR)/target/valkey

UNOPTIMISED = --config .cargo/unoptimised.toml
# The demo and the quick tests share a build. They need neither TLS nor an optimised redis crate.
QUICK_BUILD = --no-default-features --config=profile.dev.package.redis.opt-level=0
# Keeps the library's debug assertions in a release build.
ASSERTIONS = --config profile.release.package.redquorum.debug-assertions=true
# Benchmarks run in benches/, so they need an absolute path. `abspath` would split it at a space.
OUT_OPTION = $(if $(OUT),--out "$(if $(filter /%,$(firstword $(OUT))),,$(CURDIR)/)$(OUT)")

##@ Start here

help: ## List the targets
	@awk -F ':.*## ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } /^[a-z-]+:.*## / { printf "  %-20s%s\n", $$1, $$2 }' Makefile

demo: ## Run the demo on five local masters
	@scripts/need redis-server cc
	CARGO_INCREMENTAL=0 cargo run --locked $(QUICK_BUILD) --example demo -- $(ARGS)

masters: ## Start five local masters, and print the line to export
	@scripts/masters start

stop-masters: ## Stop those masters
	@scripts/masters stop

test: ## Run the quick tests on local masters; ALL=1 runs all suites
	@scripts/need redis-server cc openssl $(if $(ALL),jq)
	@ALL=$(ALL) scripts/test $(if $(filter 1,$(ALL)),,$(QUICK_BUILD))

ci: ## Do what CI does: both of its jobs
	.ci/run
	.ci/run compat

##@ Static checks

lint: ## Check the format, and run clippy on everything
	@scripts/need cc libssl
	cargo fmt --all --check
	cargo fmt --all --check --manifest-path tests/hosts/Cargo.toml
	@# S28: only the log's thread calls the subscriber. clippy.toml forbids the other macros.
	! grep -rnE '\b(event|span)! *[({]' src --include='*.rs' --exclude-dir=log
	cargo clippy --locked --workspace --all-targets --all-features -- -D warnings
	scripts/check-mistakes

docs: ## Build the documentation; a warning is an error
	@scripts/need cc libssl
	@# This checks the links in private comments. The public build comes last, and replaces its pages.
	RUSTDOCFLAGS="-D warnings" cargo doc --locked -p redquorum --no-deps --all-features --document-private-items
	RUSTDOCFLAGS="-D warnings" cargo doc --locked -p redquorum --no-deps --all-features

features: ## Compile with each feature alone, except those of `make tls`
	scripts/check-features

licences: ## Check the licences and sources of the dependencies with cargo-deny
	scripts/check-licences

##@ Longer tests, and faults

test-long: ## Run the long tests on an idle machine, three at a time; THREADS=1 takes two hours
	scripts/build-released
	@scripts/need redis-server haproxy jq busybox
	scripts/install-server valkey-server=9.1
	scripts/install-server kvrocks=2.14
	cargo test --locked --no-fail-fast -- long_ --ignored --show-output --test-threads=$(or $(THREADS),3)

test-root: ## Run the tests that need root on Linux, with sudo unless you are root
	scripts/test-root

test-compose: ## Run the tests on masters in containers, with network faults
	@scripts/need cc
	scripts/test-compose

# BREAK switches a rule off, some rules in a build of its own.
BROKEN_BUILD = RUSTFLAGS="--cfg redquorum_break" CARGO_TARGET_DIR=target/break
chaos: ## Run the chaos test (SECONDS=30, SEED=1; BREAK=quorum disables a safety rule)
	@scripts/need redis-server cc
	$(if $(filter quorum fresh-tokens,$(BREAK)),$(BROKEN_BUILD)) cargo test --locked --test chaos -- \
		--seconds $(or $(SECONDS),$(if $(BREAK),60,30)) \
		$(if $(SEED),--seed $(SEED)) $(if $(BREAK),--break $(BREAK))

simulate: ## Run the simulation (SEEDS=10000), or replay one seed (SEED=123)
	SEED=$(SEED) SEEDS=$(SEEDS) FROM=$(FROM) cargo test --locked -p redquorum-simulation --release $(ASSERTIONS) scenarios::random_seeds::simulate -- --exact --ignored --nocapture

simulate-fleet: ## Simulate 200 and 2 000 clients on a server with one thread
	cargo test --locked -p redquorum-simulation --release $(ASSERTIONS) overload::fleet:: -- --include-ignored --nocapture --test-threads=1

model: ## Run the model checker with larger bounds, for 40 million steps each; ALL=1 has no limit, and takes hours
	MODEL_STEPS=$(if $(ALL),,40000000) cargo test --locked -p redquorum-model --release deep -- --ignored --nocapture --test-threads=$(if $(ALL),1,2)

mutants: ## Run mutation tests on the pure core
	scripts/mutants

##@ Compatibility

# Tested together, the two packages share their compiled dependencies.
TEST_COMPAT = scripts/test-matching $(UNOPTIMISED) -p redquorum-compat -p redquorum-benches --lib --test compat --
interop: ## Run the tests against the last release and other libraries on the same masters
	scripts/build-released
	@scripts/need redis-server python3-venv
	python3 -m venv target/python
	target/python/bin/pip install --quiet --disable-pip-version-check -r tests/compat/other_libraries/python/requirements.txt
	$(TEST_COMPAT) --skip=releases:: --skip=side_by_side::
	$(TEST_COMPAT) releases::
	$(TEST_COMPAT) side_by_side::
	scripts/test-matching --test commands -- interop_ --ignored

test-servers: ## Run the tests on other servers too: Redis 6.2, 7.4, 8.8 and Valkey 9.1
	scripts/test-servers

test-valkey: ## Run the tests that depend on the server's version on Valkey 9.1, and those of hardened servers on Redis 8.8
	SERVERS=valkey-server=9.1 scripts/test-servers
	SERVERS=redis-server=8.8 scripts/test-servers acl::renamed_commands::

tls: ## Take locks over TLS, with each TLS feature alone
	scripts/test-tls

build-hosts: ## Build the host applications against the packaged crate; LATEST=1 resolves their dependencies anew
	LATEST=$(LATEST) LINT=$(LINT) scripts/build-hosts $(HOSTS)

test-hosts: build-hosts ## Build the host applications, and run them on local masters; HOSTS=tls picks one
	@scripts/need redis-server openssl
	$(if $(filter metrics,$(or $(HOSTS),metrics)),scripts/install-prometheus)
	cargo build --locked --examples
	$(if $(filter-out telemetry,$(or $(HOSTS),all)),scripts/test-matching --test examples -- --ignored --skip=::timed:: $(or $(HOSTS:%=hosts::%),hosts::))
	$(if $(filter pool,$(or $(HOSTS),pool)),scripts/test-matching --test examples -- --ignored hosts::pool::timed::)
	$(if $(filter telemetry,$(or $(HOSTS),telemetry)),scripts/test-matching --test examples -- --ignored --test-threads=1 hosts::telemetry::)

test-samples: ## Run the manual's samples beside PostgreSQL, MariaDB, haproxy and systemd
	@scripts/need redis-server cc openssl postgres mariadbd haproxy systemd-analyze
	scripts/test-matching --test examples --test failover --test commands -- --ignored --test-threads=1 ::sample_

check-install: ## Install the last commit from a git URL and from its packages, and take locks; QUICK=1 for debug builds
	QUICK=$(QUICK) scripts/check-install

msrv: ## Build the library and the command with the oldest Rust and dependencies that they allow
	ALL=$(ALL) scripts/check-msrv

platforms: ## Type-check everything for macOS, and the library for Windows
	scripts/check-platforms

##@ Benchmarks

bench: ## Compare with the baseline and other libraries (40 minutes); OUT=dir for files of figures
	@scripts/need redis-server cc
	cargo bench --locked -p redquorum-benches --bench compare -- $(OUT_OPTION)
	cargo bench --locked -p redquorum-benches --bench contention -- $(OUT_OPTION)
	cargo bench --locked -p redquorum-benches --bench leases -- $(OUT_OPTION)
	cargo bench --locked -p redquorum-benches --bench outage -- $(OUT_OPTION)
	cargo bench --locked -p redquorum-benches --bench listing -- $(OUT_OPTION)
	cargo bench --locked -p redquorum-benches --bench costs -- $(OUT_OPTION)
	cargo build --locked -p redquorum-cli --release
	cargo bench --locked -p redquorum-benches --bench sizes -- $(OUT_OPTION)

bench-regression: ## Compare with the last release (10 minutes); ARGS=--check fails if clearly over 5 % slower
	@scripts/need redis-server cc git
	scripts/build-released --bench
	cargo bench --locked -p redquorum-benches --bench regression -- $(ARGS) $(OUT_OPTION)

bench-recovery: ## Measure how a fleet of clients recovers on a TLS server (35 minutes)
	@scripts/need redis-server cc openssl
	cargo bench --locked -p redquorum-benches --features tls --bench recovery -- $(ARGS) $(OUT_OPTION)

bench-core: ## Measure the decisions of the pure core
	cargo bench --locked -p redquorum-benches --bench core

bench-instructions: ## Count instructions and allocations of one acquire and release
	scripts/bench-instructions

bench-life: ## Measure contention, extension and loss detection (8 minutes)
	@scripts/need redis-server cc
	cargo bench --locked -p redquorum-benches --bench contention
	RQ_RACES=100000 cargo test --locked -p redquorum --release --test timed -- \
		extension:: loss:: --nocapture --test-threads=1
