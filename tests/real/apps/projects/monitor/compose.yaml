# An exporter on every machine, a collector with replicas, and a service of a profile.
services:
  exporter:
    image: argosy.test/musl:1
    command: [sh, -c, 'exec probe serve 9100 "$$ARGOSY_MACHINE-${EDITION:-1}"']
    ports: ["9100:9100"]
    restart: always
    deploy:
      mode: global
      update_config: {monitor: 1s}

  collector:
    image: argosy.test/musl:1
    command: [probe, serve, "80", collector]
    depends_on: [exporter]
    deploy:
      replicas: ${COLLECTORS:-1}
      resources:
        limits: {memory: 32M}

  debug:
    image: argosy.test/musl:1
    command: [probe, serve, "80", debug]
    profiles: [debug]
