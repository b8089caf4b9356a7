      - name: Install the server that Ubuntu lacks
        run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/servers" --override-channels --channel conda-forge kubernetes-server
          ln -s "$RUNNER_TEMP/servers/bin/kube-apiserver" "$RUNNER_TEMP/fencepost/bin/"
