      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          # This must be a JDK that builds your project.
          java-version: "25"
      # The gate's `build` lets Maven or Gradle download the project's dependencies.
