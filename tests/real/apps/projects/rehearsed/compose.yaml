services:
  box:
    image: argosy.test/musl:1
    command: probe serve 80
    environment: [EDITION]
    volumes: ["data:/data"]
    healthcheck: {test: "true", interval: 2s}
    deploy:
      update_config: {monitor: 1s}
volumes:
  data:
