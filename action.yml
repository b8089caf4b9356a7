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
    description: The gate file (docs/guides/ci.md), relative to the checkout; gate.toml unless `system` is set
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
runs:
  using: composite
  steps:
    - name: Which program
      id: program
      shell: bash
      run: |
        cd "$GITHUB_ACTION_PATH"
        sum=$(tar --sort=name --mtime=@0 --owner=0 --group=0 --exclude=./.git --exclude=./target --exclude=./bin -cf - . | sha256sum)
        echo "sum=${sum%% *}" >> "$GITHUB_OUTPUT"
    - name: Program
      uses: actions/cache@v4
      with:
        path: ${{ github.action_path }}/bin
        key: fencepost-${{ runner.os }}-${{ runner.arch }}-${{ steps.program.outputs.sum }}
    - name: Runs
      shell: bash
      env:
        SYSTEM: ${{ inputs.system }}
        WORKER: ${{ inputs.worker }}
        GATE: ${{ inputs.gate }}
        OUT: ${{ inputs.out }}
        OPTIONS: ${{ inputs.options }}
      # OPTIONS is a list of words.
      run: |
        export FENCEPOST="$GITHUB_ACTION_PATH/bin/fencepost"
        "$GITHUB_ACTION_PATH/.ci/gate" ${GATE:+"$GATE"} ${SYSTEM:+"--system=$SYSTEM"} ${WORKER:+"--worker=$WORKER"} \
          --out "$OUT" --format github $OPTIONS
    - name: Results
      if: always()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.artifact }}
        path: ${{ inputs.out }}
