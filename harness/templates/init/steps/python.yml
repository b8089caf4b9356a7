      - uses: actions/setup-python@v7
        with:
          # This must be a Python that runs your project.
          python-version: "3.15"
