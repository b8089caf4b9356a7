      - name: Install Rust and the worker's dependencies
        run: |
          rustup update stable
          cargo fetch --manifest-path lock-test/Cargo.toml
