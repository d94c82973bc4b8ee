name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

# The runner has Rust, Docker and conda. The compatibility tests need the whole history.
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run, .ci/run compat]
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0}
      # A newer clippy may have new warnings.
      - run: rustup default 1.95.0
      - run: ${{ matrix.command }}

  weekly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        command:
          - cargo test --locked
          # S7 and some diagnoses rely on undocumented behaviour of the redis crate.
          - cargo update && make test ALL=1
          - cargo install --locked cargo-nextest && cargo nextest run --locked
          - scripts/check-licences advisories
          - make check-install
          - make test-hosts LATEST=1
          - make msrv ALL=1
          - make test-long
          - make test-servers
          - make model
          - make simulate SEEDS=10000
          - make simulate SEEDS=1000 FROM=1000000
          - make simulate-fleet
          - make chaos SECONDS=600
          - make mutants
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0}
      - run: scripts/need redis-server cc openssl libssl
      - run: ${{ matrix.command }}
