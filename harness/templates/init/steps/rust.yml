      - name: Install the project's dependencies
        run: |
          rustup update stable
          cargo fetch --manifest-path lock-test/Cargo.toml
