      - name: Install the project's dependencies
        run: |
          cargo fetch --manifest-path lock-test/Cargo.toml
