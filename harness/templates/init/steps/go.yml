      - uses: actions/setup-go@v7
        with:
          go-version-file: lock-test/go.mod
