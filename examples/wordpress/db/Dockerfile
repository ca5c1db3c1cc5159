ARG BASE=docker.io/library/debian:12-slim
FROM ${BASE}

# The demo's base has these packages already, and no apt.
ARG PACKAGES="mariadb-client-core mariadb-server-core"
RUN if command -v apt-get; then \
        apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${PACKAGES} \
        && rm -r /var/lib/apt/lists; \
    fi \
    && mkdir -p /var/lib/mysql && chown nobody /var/lib/mysql

COPY start /usr/local/bin/
USER nobody
CMD ["sh", "/usr/local/bin/start"]
