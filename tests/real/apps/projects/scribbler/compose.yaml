# Services that write outside any volume.
x-service: &service
  image: argosy.test/musl:1
  init: true
  restart: always
  command: [sh, -c, "echo started; exec httpd -f -h /tmp"]
  deploy: {update_config: {monitor: 1s}}

services:
  plain:
    <<: *service
    environment: {EDITION: "${EDITION:-1}"}
    ports: ["8080:80"]
    volumes: ["./motd.txt:/etc/motd:ro", "rows:/data"]
    secrets: [password]
  owner: *service
  guest:
    <<: *service
    command: sleep 86400
    network_mode: service:owner
  keyed:
    <<: *service
    x-argosy: {keys: /config/ read}
  locking: &locking
    <<: *service
    command: [sh, -c, "mkdir /tmp/lock && exec sleep 86400"]
  once:
    <<: *locking
    restart: "no"
  twice:
    <<: *locking
    restart: on-failure:1
  checked:
    <<: *service
    healthcheck: {test: "test ! -e /tmp/broken", interval: 1s, retries: 2}
    x-argosy: {heal: true}
volumes: {rows: }
secrets:
  password: {file: ./password.txt}
