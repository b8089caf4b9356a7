# The binary is built outside, with the workspace's compiler; from the repository's folder:
#   cargo build --profile dist -p raftlock
#   tar -c -C target/dist raftlock -C "$PWD/raftlock" Dockerfile | docker build -t raftlock -
# It needs glibc and nothing else of the image: any Debian does that is not older than the one it was built on. Without a registry,
# `fencepost images build raftlock` makes one, for --build-arg BASE=fencepost/debian:trixie
ARG BASE=debian:trixie-slim
FROM ${BASE}
RUN groupadd --gid 7400 raftlock \
    && useradd --uid 7400 --gid 7400 --no-create-home --home-dir /var/lib/raftlock --shell /usr/sbin/nologin raftlock \
    && install -d -m 700 -o raftlock -g raftlock /var/lib/raftlock
COPY raftlock /usr/local/bin/raftlock
USER raftlock
VOLUME /var/lib/raftlock
EXPOSE 7400 7401
# SIGTERM hands leaderships over before it ends.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/raftlock"]
CMD ["serve", "--config", "/etc/raftlock/node.toml"]
