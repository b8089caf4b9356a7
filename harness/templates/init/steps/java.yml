      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          # This must be a JDK that builds your project.
          java-version: "21"
