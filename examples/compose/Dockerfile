FROM scratch
COPY rootfs /
COPY --chown=7400:7400 rootfs/empty /var/lib/raftlock
ENV LD_LIBRARY_PATH=/libraries
USER 7400:7400
VOLUME /var/lib/raftlock
ENTRYPOINT ["/fencepost", "node", "raftlock", "--listen=0.0.0.0:7420", "--data=/var/lib/raftlock", \
    "--peers=1=lock1:7401,2=lock2:7401,3=lock3:7401", \
    "--trust-network", "--min-ttl-ms=100", "--lock-delay-ms=0", "--groups=1", "--snapshot-kb=4"]
