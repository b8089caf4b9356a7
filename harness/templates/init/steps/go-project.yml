      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - name: Install the project's dependencies
        run: |
          go mod download
