# Each service has something that a later release translates differently, and two are not confined.
services:
  db:
    image: localhost/box:1
    volumes: ["rows:/rows"]
  web:
    image: localhost/box:1
    environment: {EDITION: "${EDITION:-1}"}
    depends_on: [db]
    volumes: ["/etc/hostname:/etc/machine:ro", "./data:/app"]
  keeper:
    image: localhost/box:1
    cap_add: [SYS_TIME]
    depends_on: [db]
    volumes: ["./settings.conf:/etc/settings.conf"]
volumes: {rows: {}}
