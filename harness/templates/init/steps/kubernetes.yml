      - name: Install the server that Ubuntu lacks
        run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/kubernetes" --override-channels --channel conda-forge kubernetes-server
          ln -s "$RUNNER_TEMP/kubernetes/bin/kube-apiserver" "$RUNNER_TEMP/fencepost/bin/"
