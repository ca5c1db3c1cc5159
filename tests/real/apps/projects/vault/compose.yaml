# Every release that has applications can deploy this file.
services:
  web:
    image: argosy.test/musl:1
    command: [sleep, "100000"]
    init: true
    restart: always
    environment: {EDITION: "${EDITION}"}
    secrets: [token]
    volumes: ["rows:/rows"]
    deploy:
      update_config: {monitor: 1s}
secrets:
  token: {environment: TOKEN}
volumes: {rows: {}}
