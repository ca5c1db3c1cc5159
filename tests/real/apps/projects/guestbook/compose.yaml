# Entries in PostgreSQL, behind a web server on every machine.  The profile adds a volume that machines share.
x-python: &python
  image: debian:12-slim
  pull_policy: never
  restart: always
  stop_signal: SIGKILL
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: [rows:/var/lib/postgresql/data]
  web:
    <<: *python
    command: [python3, /guestbook.py]
    volumes: ["./guestbook.py:/guestbook.py:ro"]
    secrets: [password]
    deploy: {mode: global}
  files:
    <<: *python
    profiles: [shared]
    command: [sleep, "86400"]
    volumes: [uploads:/uploads]
secrets:
  password: {environment: PASSWORD}
volumes:
  rows:
  uploads: {x-argosy: {storage: shared, size: 64M}}
