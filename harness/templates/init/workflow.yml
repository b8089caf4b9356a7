name: Fencepost
on: [push, pull_request]
permissions:
  contents: read
env:
  # CHANGE THIS: where your copy of fencepost-@VERSION@-x86_64-linux.tar.gz is, as a URL or as a path in this repository.
  # You can also leave the line as it is, and set the repository variable FENCEPOST_TARBALL.
  FENCEPOST_TARBALL: ${{ vars.FENCEPOST_TARBALL }}
jobs:
  lock:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - name: Install Fencepost
        run: |
          case $FENCEPOST_TARBALL in
            "") echo "::error::Set FENCEPOST_TARBALL at the top of .github/workflows/fencepost.yml"; exit 1 ;;
            *://*) curl --fail --silent --show-error --location --retry 3 --output "$RUNNER_TEMP/fencepost.tar.gz" "$FENCEPOST_TARBALL" ;;
            *) cp "$FENCEPOST_TARBALL" "$RUNNER_TEMP/fencepost.tar.gz" ;;
          esac
          mkdir "$RUNNER_TEMP/fencepost"
          tar -xf "$RUNNER_TEMP/fencepost.tar.gz" -C "$RUNNER_TEMP/fencepost" --strip-components=1
          echo "$RUNNER_TEMP/fencepost/bin" >> "$GITHUB_PATH"
      - name: Install the lock service
        # Fencepost starts its own servers, so SYSTEMD_OFFLINE keeps the package from starting one.
        run: |
          packages=$(fencepost ci --missing-packages)
          if [ -n "$packages" ]; then
            sudo apt-get update
            echo "$packages" | xargs sudo env DEBIAN_FRONTEND=noninteractive SYSTEMD_OFFLINE=1 apt-get install -y --
          fi
@STEPS@
      - name: Run the gate
        run: |
          fencepost ci --format github
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: fencepost
          path: runs/ci
