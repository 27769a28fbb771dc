# Runs the checks that are too slow for every push. CONTRIBUTING.md lists them.
name: Nightly
on:
  schedule:
    - cron: '53 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  nightly:
    runs-on: ubuntu-24.04
    # The check of musl downloads it with Debian's apt.
    container: rust:1.100-bookworm
    timeout-minutes: 90
    env:
      TETRALOG_SEED: ${{ github.run_number }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - uses: Swatinem/rust-cache@v2
        with:
          workspaces: |
            .
            crates/fuzz
            benchmark/engines
      - run: .ci/nightly
      - if: failure()
        uses: actions/upload-artifact@v7
        with: { name: fuzz, path: crates/fuzz/artifacts, if-no-files-found: ignore }
