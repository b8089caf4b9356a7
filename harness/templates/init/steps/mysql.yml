      - name: Install MySQL
        run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/mysql" --override-channels --channel conda-forge mysql-server
          ln -s "$RUNNER_TEMP/mysql/bin/mysqld" "$RUNNER_TEMP/fencepost/bin/"
