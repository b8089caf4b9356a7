# This workflow passes actionlint, but has not run on GitHub.
name: Checks
on: [push, pull_request]
permissions:
  contents: read
jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v3
      # .ci/run needs Debian 12, root and a Docker engine of its own.
      - name: Run the checks
        run: |
          docker run --rm --privileged --init --volume /var/lib/docker \
            --volume "$(command -v micromamba):/usr/local/bin/micromamba:ro" --volume "$PWD:/source:ro" \
            rust:1.100-bookworm sh -ec '
              micromamba create --yes --prefix /opt/languages --override-channels --channel conda-forge \
                python=3.15 go=1.27 openjdk=25 maven=3.10 nodejs=26
              cp -R /source /fencepost
              rustup component add clippy rustfmt
              PATH=/opt/languages/bin:$PATH /fencepost/.ci/run'
