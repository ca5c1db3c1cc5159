FROM localhost/redis:7
COPY Dockerfile /built
