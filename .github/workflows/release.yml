# Builds the packages for a version tag, and attaches them to a draft release.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  packages:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - run: sudo apt-get update && sudo apt-get install -y redis-server
      - run: .ci/dist "$RUNNER_TEMP/dist"
      - run: .ci/try-package "$RUNNER_TEMP"/dist/*.whl
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes-file CHANGELOG.md "$RUNNER_TEMP"/dist/*
        env:
          GH_TOKEN: ${{ github.token }}
