      - name: Install MongoDB, which Ubuntu lacks
        run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/mongodb" --override-channels --channel conda-forge mongodb
          ln -s "$RUNNER_TEMP/mongodb/bin/mongod" "$RUNNER_TEMP/fencepost/bin/"
