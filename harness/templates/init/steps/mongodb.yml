      - name: Install the server that Ubuntu lacks
        run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/servers" --override-channels --channel conda-forge mongodb
          ln -s "$RUNNER_TEMP/servers/bin/mongod" "$RUNNER_TEMP/fencepost/bin/"
