name: Fencepost
description: Tests a distributed lock under injected faults
inputs:
  system:
    description: Run `fencepost test` on this lock service, such as redis, without a gate file
    default: ""
  worker:
    description: The command line of your lock client, such as python3 my_lock.py
    default: ""
  gate:
    description: The gate file (see `fencepost explain ci`), relative to the checkout; gate.toml unless `system` is set
    default: ""
  known:
    description: A file from `fencepost accept`, whose findings do not fail the gate
    default: ""
  out:
    description: The results folder
    default: runs/ci
  options:
    description: More options of `fencepost ci`, such as --thorough or --shard 1/4
    default: ""
  artifact:
    description: The name of the results artifact; each job of a matrix needs its own
    default: fencepost
  binary:
    description: The path or URL of a prebuilt fencepost, as a tarball or an executable; without it, the action builds one
    default: ""
  sha256:
    description: The checksum that the file in `binary` must have
    default: ""
  sudo:
    description: Run the gate as root, which Docker needs, and network faults on Ubuntu 24.04 (true or false)
    default: "false"
  install:
    description: Install the gate's lock services with apt-get if they are missing (true or false)
    default: "true"
runs:
  using: composite
  steps:
    - name: Identify the source
      id: source
      if: inputs.binary == ''
      shell: bash
      # actions/cache refuses a path that contains /./, as the path of a local action does.
      run: |
        cd "$GITHUB_ACTION_PATH"
        sum=$(tar --sort=name --mtime=@0 --owner=0 --group=0 --exclude=./.git --exclude=./target --exclude=./bin -cf - . | sha256sum)
        # A binary does not start with an older glibc than the one that it was built with.
        libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || echo other)
        printf 'sum=%s\nlibc=%s\npath=%s\n' "${sum%% *}" "${libc// /-}" "$(pwd -P)/bin/fencepost" >> "$GITHUB_OUTPUT"
    - name: Restore the build
      id: cache
      if: inputs.binary == ''
      uses: actions/cache/restore@v6
      with:
        path: ${{ steps.source.outputs.path }}
        key: fencepost-${{ runner.os }}-${{ runner.arch }}-${{ steps.source.outputs.libc }}-${{ steps.source.outputs.sum }}
    - name: Build Fencepost
      if: inputs.binary == '' && steps.cache.outputs.cache-hit != 'true'
      shell: bash
      run: |
        FENCEPOST="$GITHUB_ACTION_PATH/bin/fencepost" "$GITHUB_ACTION_PATH/.ci/gate" --build-only
    # The build is saved before the gate, so that it survives a job that is cancelled or times out.
    - name: Save the build
      if: inputs.binary == '' && steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        path: ${{ steps.source.outputs.path }}
        key: ${{ steps.cache.outputs.cache-primary-key }}
    - name: Run the gate
      shell: bash
      env:
        SYSTEM: ${{ inputs.system }}
        WORKER: ${{ inputs.worker }}
        GATE: ${{ inputs.gate }}
        KNOWN: ${{ inputs.known }}
        OUT: ${{ inputs.out }}
        OPTIONS: ${{ inputs.options }}
        FENCEPOST_BINARY: ${{ inputs.binary }}
        FENCEPOST_SHA256: ${{ inputs.sha256 }}
        FENCEPOST_SUDO: ${{ inputs.sudo }}
        FENCEPOST_INSTALL: ${{ inputs.install }}
      run: |
        export FENCEPOST="$GITHUB_ACTION_PATH/bin/fencepost"
        # shellcheck disable=SC2086 # OPTIONS is a list of words.
        "$GITHUB_ACTION_PATH/.ci/gate" ${GATE:+"$GATE"} ${SYSTEM:+"--system=$SYSTEM"} ${WORKER:+"--worker=$WORKER"} \
          ${KNOWN:+"--known=$KNOWN"} --out "$OUT" --format github $OPTIONS
    - name: Upload the results
      if: always()
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}
        path: ${{ inputs.out }}
