# A host in a container.  The context is a directory with the Debian package; `make container` builds both.
ARG BASE=debian:bookworm-slim
FROM $BASE
COPY argosy_*.deb /tmp/
RUN apt-get update -q \
    && apt-get install -y -q --no-install-recommends /tmp/argosy_*.deb tini \
        conntrack haproxy iproute2 iptables keepalived kmod nftables wireguard-go wireguard-tools \
    && rm -rf /tmp/argosy_*.deb /var/lib/apt/lists/*
ENV ARGOSY_DATA_DIR=/var/lib/argosy
VOLUME /var/lib/argosy
EXPOSE 4001 7001
# Units end with the container.  After SIGTERM, the machine would keep its lease for a restart.
STOPSIGNAL SIGINT
ENTRYPOINT ["tini", "--", "argosy"]
CMD ["start"]
