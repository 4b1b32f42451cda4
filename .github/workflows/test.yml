# Every push to a branch and every pull request: the gate on Linux, and a build that stores and serves on macOS.
# The schedule and a release's tag add the extended run.
name: test
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
  # Every Monday, the extended run and the dependencies: an advisory can appear without a commit.
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - uses: actions/setup-go@v5
        with: { go-version: stable }
      - uses: actions/setup-java@v4
        with: { distribution: temurin, java-version: "25" }
      - uses: actions/setup-node@v4
        with: { node-version: "26" }
      - uses: actions/setup-python@v5
        with: { python-version-file: .python-version }
      - run: sudo -E env "PATH=$PATH" .ci/run
      - name: the release check
        if: github.event_name == 'schedule' || github.ref_type == 'tag'
        run: sudo -E env "PATH=$PATH" CARGO_INCREMENTAL=0 cargo xtask test --extended --keep-going

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
        with: { command: check advisories licenses sources, manifest-path: crates/anabranch/Cargo.toml }

  macos:
    if: github.event_name != 'schedule'
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked --path crates/anabranch
      - run: anabranch demo
      - run: cargo test --locked --package anabranch-store
