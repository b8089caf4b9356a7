name: Fencepost
description: Puts a lock under faults and says, with evidence, whether it kept its promise
inputs:
  gate:
    description: The gate file (docs/guides/ci.md), seen from the root of the checkout
    default: gate.toml
  out:
    description: Folder of the results
    default: runs/ci
  options:
    description: More options of `fencepost ci`, such as --shard 1/4
    default: ""
  artifact:
    description: Name of the artifact that keeps the results; each job of a matrix needs one of its own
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
        GATE: ${{ inputs.gate }}
        OUT: ${{ inputs.out }}
        OPTIONS: ${{ inputs.options }}
      # OPTIONS is a list of words.
      run: |
        export FENCEPOST="$GITHUB_ACTION_PATH/bin/fencepost"
        "$GITHUB_ACTION_PATH/.ci/gate" "$GATE" --out "$OUT" --format github $OPTIONS
    - name: Results
      if: always()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.artifact }}
        path: ${{ inputs.out }}
