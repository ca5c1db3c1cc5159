# One service that only holds a volume.  DUMP is its dump command.
services:
  app:
    image: localhost/redis:7
    init: true
    entrypoint: [sleep, "99999"]
    volumes: [data:/data]
    x-argosy:
      dump: ${DUMP:-echo rows}
volumes:
  data:
