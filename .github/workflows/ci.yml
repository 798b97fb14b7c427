# Runs the project's own scripts on Debian. This workflow has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 1 * * *'
    - cron: '17 3 * * 0'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # The nightly and manual runs include all checks.
  test:
    if: github.event.schedule != '17 3 * * 0'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # Some tests create network and mount namespaces, and some need an init process that reaps orphans.
    container:
      image: buildpack-deps:bookworm-scm
      options: --init --privileged
    steps:
      # The upgrade tests need the commits of earlier releases.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      # Node.js links against libatomic, which the image may lack.
      - run: apt-get update -qq && apt-get install -y -qq libatomic1
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --system --add safe.directory '*'
      - run: .ci/run ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--full' || '' }}

  docs:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm run docs -- "$RUNNER_TEMP/site"
      - uses: actions/upload-artifact@v4
        with:
          name: site
          path: ${{ runner.temp }}/site
          # The site mirrors the repository's paths, which may start with a dot.
          include-hidden-files: true
          if-no-files-found: error

  weekly:
    if: github.event.schedule == '17 3 * * 0' || github.event_name == 'workflow_dispatch'
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: buildpack-deps:bookworm-scm
      options: --init --privileged
    strategy:
      fail-fast: false
      matrix:
        command:
          - npm run mutants -- --shard 1/4
          - npm run mutants -- --shard 2/4
          - npm run mutants -- --shard 3/4
          - npm run mutants -- --shard 4/4
          - npm run test:transport -- tls
          - npm run test:transport -- websocket
          - npm run test:transport -- relay
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      # Node.js links against libatomic, which the image may lack.
      - run: apt-get update -qq && apt-get install -y -qq libatomic1
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --system --add safe.directory '*' && .ci/run --install-only
      - run: ${{ matrix.command }}
