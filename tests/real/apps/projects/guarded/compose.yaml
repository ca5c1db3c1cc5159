x-server: &server
  image: argosy.test/musl:1
  restart: always
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}}

services:
  web:
    <<: *server
    command: [sh, -c, "echo ${EDITION:-1} > /data/index.html; touch /data/admin; exec busybox httpd -f -p 80 -h /data"]
    ports: ["8080:80"]
    volumes: ["data:/data"]
  sidecar:
    <<: *server
    network_mode: service:web
    command: [sleep, "86400"]
  admin:
    <<: *server
    command: [sh, -c, "touch /tmp/admin; exec busybox httpd -f -p 80 -h /tmp"]
    profiles: [staff]
volumes:
  data:
