# Copy this file, or include it from the project that holds this repository (a file of a submodule cannot be included):
#
#   include:
#     - project: tools/fencepost
#       file: /.ci/gitlab.yml
#   lock:
#     extends: .fencepost
#     parallel: 4
#
# The program is built from the submodule FENCEPOST_DIR in every job, unless the variable FENCEPOST_BINARY is the path or URL
# of a tarball or an executable. An image that has the program (Dockerfile) also saves the build:
#
#   image: { name: registry.example.com/fencepost, entrypoint: [""] }
.fencepost:
  image: rust:1.100
  variables:
    GIT_SUBMODULE_STRATEGY: recursive
    FENCEPOST_DIR: fencepost
    FENCEPOST_INSTALL: "true"
    GATE: gate.toml
  script:
    - '"$FENCEPOST_DIR/.ci/gate" "$GATE" --shard "${CI_NODE_INDEX:-1}/${CI_NODE_TOTAL:-1}"'
  artifacts:
    when: always
    paths:
      - runs/ci
    reports:
      junit: runs/ci/junit.xml
