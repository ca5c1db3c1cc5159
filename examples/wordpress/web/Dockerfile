ARG BASE=docker.io/library/debian:12-slim
FROM ${BASE}

# The demo's base has these packages already, and no apt.
ARG PACKAGES="busybox nginx"
RUN if command -v apt-get; then \
        apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${PACKAGES} \
        && rm -r /var/lib/apt/lists; \
    fi

USER www-data
CMD ["nginx", "-e", "stderr", "-g", "daemon off;"]
COPY nginx.conf /etc/nginx/
