# Only the image says that /data is a volume.
services:
  redis:
    image: ${IMAGE:-localhost/redis:7}
    command: --appendonly yes --appendfsync always ${OPTION:-}
    restart: always
    environment:
      EDITION: ${EDITION:-1}
    deploy:
      placement:
        constraints: [node.labels.pool == data]
      update_config:
        monitor: 2s
