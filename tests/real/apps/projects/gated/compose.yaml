# Every version but the first listens only once /tmp/go exists.  No test lasts as long as the interval of the check.
services:
  web:
    image: argosy.test/musl:1
    init: true
    command: [sh, -c, "until [ $$0 = first -o -e /tmp/go ]; do sleep 0.1; done; exec probe serve 80 $$0", "${VERSION}"]
    labels: {version: "${VERSION}"}
    ports: ["8090:80"]
    volumes: ["${MOUNT}"]
    healthcheck: {test: [CMD, probe, get, 127.0.0.1, "80"], interval: 1h}
    deploy: {update_config: {monitor: 1s}}
volumes:
  data:
