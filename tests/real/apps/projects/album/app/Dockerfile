FROM debian:12-slim
ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=settings
WORKDIR /app
COPY . .
ARG VERSION
RUN echo "$VERSION" > version && if [ "$VERSION" = 2 ]; then cp upgrade/* photos/migrations/; fi
CMD ["sh", "-c", "python3 -m django migrate --skip-checks && exec gunicorn --bind=:8000 --threads=4 --timeout=600 --preload photos.site"]
