version: 2
updates:
  # The fuzz targets and the benchmark of engines have lockfiles of their own, which include the engine's dependencies.
  - package-ecosystem: cargo
    directories: [/, /crates/fuzz, /benchmark/engines]
    schedule: { interval: monthly }
    groups:
      crates:
        update-types: [minor, patch]

  - package-ecosystem: npm
    directories: [/, /docs]
    schedule: { interval: monthly }
    groups:
      packages:
        update-types: [minor, patch]
    ignore:
      # These types describe the oldest supported Node.js.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']

  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: monthly }
    groups:
      actions:
        patterns: ['*']
