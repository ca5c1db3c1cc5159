services:
  migrate:
    image: argosy.test/musl:1
    command: [sh, -c, "${MIGRATION:-true}"]
    volumes: ["data:/data"]
  web:
    image: argosy.test/musl:1
    command: [busybox, httpd, -f, -p, "80", -h, /data]
    restart: always
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 1s}}
  extra:
    command: [sleep, "86400"]
    image: argosy.test/musl:1
    restart: always
    stop_signal: SIGKILL
volumes:
  data:
