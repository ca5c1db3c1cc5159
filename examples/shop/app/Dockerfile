ARG BASE=docker.io/library/debian:12-slim
FROM ${BASE}

# A base without apt must have these packages already.
ARG PACKAGES="busybox gunicorn python3-django python3-psycopg2 python3-redis python3-rq"
RUN if command -v apt-get; then \
        apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${PACKAGES} \
        && rm -r /var/lib/apt/lists; \
    fi \
    && mkdir /receipts && chown www-data /receipts

ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=settings
WORKDIR /app
USER www-data
CMD ["gunicorn", "--bind=:8000", "--threads=4", "django.core.wsgi:get_wsgi_application()"]
COPY . .
