# Fencepost, with the tools that its faults need. `.ci/dist` builds the last stage from prebuilt binaries.
#   docker build -t fencepost .
#   docker run --rm -v "$PWD:/work" fencepost run kleppmann-pause
# Network faults need namespaces and packet filters: add --privileged, or
#   --cap-add NET_ADMIN --cap-add SYS_ADMIN --cap-add SYS_PTRACE --security-opt seccomp=unconfined
ARG RUST=rust:1.100-slim-trixie
ARG DEBIAN=debian:trixie-slim

FROM ${RUST} AS build
COPY . /src
RUN cargo build --release --locked --manifest-path /src/Cargo.toml -p fencepost -p raftlock

FROM ${DEBIAN}
RUN apt-get update -q \
 && apt-get install -qy --no-install-recommends ca-certificates iproute2 iptables nftables python3 \
 && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/release/fencepost /usr/local/bin/fencepost
COPY --from=build /src/target/release/raftlock /usr/local/bin/raftlock
WORKDIR /work
ENTRYPOINT ["fencepost"]
