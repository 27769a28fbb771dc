# Tests every push to main and every pull request.
name: CI
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

# A new push to a pull request cancels its previous run.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  linux:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: TypeScript tests on Linux, part: package }
          - { name: Rust tests and other checks on Linux, part: engine }
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      # Pinned, so that a new Clippy lint does not fail unrelated pull requests.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      # The example imports the history of this repository.
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      # .ci/run installs SeaweedFS, actionlint and cargo-deny with it.
      - uses: mamba-org/setup-micromamba@v2
      # GitHub saves a cache only under a new key. With the week in it, newer tools get saved too.
      - run: echo "WEEK=$(date +%G-%V)" >> "$GITHUB_ENV"
      # The entries of ~/.cache/tetralog are named after their inputs, so an outdated one is never used.
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/tetralog
            ~/.cargo/registry
          key: >-
            ${{ matrix.part }}-${{ env.RUSTUP_TOOLCHAIN }}-${{ env.WEEK }}-${{ hashFiles('Cargo.*', 'crates/*/Cargo.toml',
            'package-lock.json', 'scripts/ci/programs.mjs') }}
          restore-keys: ${{ matrix.part }}-${{ env.RUSTUP_TOOLCHAIN }}-
      - run: .ci/run ${{ matrix.part }}

  systems:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: macOS, runner: macos-15, rust: stable, node: '26' }
          - { name: Windows, runner: windows-2025, rust: stable, node: '26' }
          - { name: Linux on arm64, runner: ubuntu-24.04-arm, rust: stable, node: '26' }
          # These versions match rust-version in Cargo.toml, and engines in package.json.
          - { name: Oldest Rust and Node.js, runner: ubuntu-24.04, rust: 1.100.0, node: 26.0.0 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    env:
      RUSTUP_TOOLCHAIN: ${{ matrix.rust }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: ${{ matrix.node }}
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - uses: Swatinem/rust-cache@v2
      - run: npm ci
      - run: npm run test:all

  dependencies:
    name: Advisories and licences
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      # Unlike .ci/run, this also downloads and checks the security advisories.
      - uses: EmbarkStudios/cargo-deny-action@v2
        with: { command: check }

  site:
    name: The site builds
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - run: npm ci --prefix docs && npm run --prefix docs site
