# Publishes the manual on GitHub Pages. In the repository's settings, set the source of Pages to "GitHub Actions" first.
name: Site
on:
  push:
    branches: [main]
    paths: [docs/**, benchmark/results/**, .github/workflows/site.yml]
  workflow_dispatch:

permissions:
  contents: read

# One deployment runs at a time, and is never cancelled halfway.
concurrency:
  group: site

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      pages: read
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - id: pages
        uses: actions/configure-pages@v5
      # The generated reference is committed, so the package does not have to be built.
      - run: npm ci --prefix docs && npm run --prefix docs site
        env:
          DOCS_BASE: ${{ steps.pages.outputs.base_path }}
      - uses: actions/upload-pages-artifact@v4
        with: { path: docs/.vitepress/dist }

  deploy:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v4
