FROM docker.io/library/postgres:15

RUN if ! command -v pgbackrest; then \
        apt-get update && apt-get install -y --no-install-recommends pgbackrest && rm -r /var/lib/apt/lists; \
    fi \
    && mkdir /archive && chown postgres /archive
