# Runs the stress tests and the fuzzer with new seeds every night, and keeps their output as artifacts. CONTRIBUTING.md
# describes each test, and how to reproduce a failure.
name: Stress
on:
  schedule:
    - cron: '23 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  stress:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: power-cut
            run: npm run stress power-cut -- --seed "$TETRALOG_SEED" --rounds 40 --keep stress-results/violations
          # It mounts file systems, so Cargo starts it as root.
          - name: disk
            run: CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER=sudo npm run stress disk -- --seed "$TETRALOG_SEED"
          - name: kill
            run: npm run stress kill -- --seed "$TETRALOG_SEED"
          - name: fuzz
            setup: cargo install cargo-fuzz --locked
            run: npm run stress fuzz -- --seed "$TETRALOG_SEED" --seconds 300
          - name: model
            run: TETRALOG_CASES=100 cargo test -p tetralog-core --test engine 'model::'
          - name: soak
            run: ulimit -n 16384 && npm run stress soak
          - name: openapi
            setup: pipx install schemathesis
          - { name: cluster, servers: true }
          - { name: simulation, servers: true }
          - { name: nodes, servers: true }
          - { name: node, servers: true }
          - name: damage
          - name: asan
          - name: mutants
          - name: races
          - name: seeds
            run: npm run simulate -- --seeds "$((TETRALOG_SEED * 5))-$((TETRALOG_SEED * 5 + 4999))"
          - name: package
            run: npm run build && npm run test:package
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      NO_COLOR: '1'
      # Each round takes the next seed, so the seeds of two nights are a thousand apart.
      TETRALOG_SEED: ${{ github.run_number }}000
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - run: rustup toolchain install stable --profile minimal --no-self-update
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.name }}
      # Each test builds only what it needs.
      - run: npm ci --ignore-scripts
      - name: Install the journal servers
        if: matrix.servers
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends postgresql pgbouncer nats-server
      - name: Install the test's tools
        if: matrix.setup
        run: ${{ matrix.setup }}
      - name: Run
        env:
          COMMAND: ${{ matrix.run || format('npm run stress {0}', matrix.name) }}
        run: |
          mkdir -p stress-results
          echo "TETRALOG_SEED=$TETRALOG_SEED" > stress-results/output.txt
          bash -c "$COMMAND" 2>&1 | tee -a stress-results/output.txt
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: |
            stress-results
            crates/fuzz/artifacts
          retention-days: 30
