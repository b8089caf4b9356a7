      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - name: Install the project's dependencies
        run: |
          go mod download
