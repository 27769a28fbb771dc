# Runs for a tag such as v1.2.3. It builds the addons of all systems on Linux, tests the package file on each system, and
# publishes all packages. CONTRIBUTING.md says what to do before the first release.
name: Release
on:
  push:
    tags: ['v*']
  # A manual run builds and tests everything, but publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  # No job uses a cache: other workflows can write to it, and what is published must come from the sources alone.
  build:
    runs-on: ubuntu-24.04
    env:
      # Pinned like zig, so that a release is built with the compiler that CI has tested.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26, package-manager-cache: false }
      - run: node scripts/check-versions.mjs
      - name: Check that the tag names the package's version
        if: github.event_name == 'push'
        run: test "v$(node -p 'require("./package.json").version')" = "$GITHUB_REF_NAME"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: npm ci --ignore-scripts
      - run: npm run build:all
      - run: npm pack
      # A test checks that this file is the README's example.
      - run: cp examples/quickstart.ts example.mjs
      - uses: actions/upload-artifact@v7
        with:
          name: package
          path: |
            tetralog-*.tgz
            example.mjs
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: built
          path: |
            npm/*/*.node
            dist
          if-no-files-found: error

  try:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x64-gnu, runner: ubuntu-24.04 }
          - { platform: linux-arm64-gnu, runner: ubuntu-24.04-arm }
          - { platform: linux-x64-musl, runner: ubuntu-24.04 }
          - { platform: linux-arm64-musl, runner: ubuntu-24.04-arm }
          - { platform: darwin-x64, runner: macos-15-intel }
          - { platform: darwin-arm64, runner: macos-15 }
          - { platform: win32-x64-msvc, runner: windows-2025 }
    name: ${{ matrix.platform }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      TRY: >-
        npm init --yes && npm install --ignore-scripts ./tetralog-*.tgz &&
        node example.mjs && node node_modules/tetralog/drill/main.mjs
    steps:
      - uses: actions/setup-node@v6
        with: { node-version: 26, package-manager-cache: false }
      - uses: actions/download-artifact@v8
        with: { name: package, path: project }
      - if: ${{ !endsWith(matrix.platform, 'musl') }}
        run: bash -c "$TRY"
        working-directory: project
      # Actions do not run in Alpine on arm64, so the job itself cannot be in the container.
      - if: endsWith(matrix.platform, 'musl')
        run: docker run --rm -v "$PWD/project:/project" -w /project node:26-alpine sh -c "$TRY"

  publish:
    if: github.event_name == 'push'
    needs: try
    runs-on: ubuntu-24.04
    # The script waits for as long as npm scans the addon packages. After a timeout, run this job again.
    timeout-minutes: 120
    permissions:
      contents: read
      # npm trusts this workflow: each package names it as its publisher, so that no secret is needed.
      id-token: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26, package-manager-cache: false }
      - uses: actions/download-artifact@v8
        with: { name: built }
      - run: node scripts/release.mjs
