# A Django application with PostgreSQL.  VERSION=2 migrates its rows and its files when it starts, and then fails.
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD: made-up}
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 1s, start_period: 5m}
    volumes: [rows:/var/lib/postgresql/data]
  web:
    build: {context: app, args: {VERSION: "${VERSION:-1}"}}
    restart: unless-stopped
    ports: ["8080:8000"]
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: "busybox wget -qO- http://127.0.0.1:8000/", interval: 1s, start_period: 5m}
    volumes: [photos:/photos]
volumes:
  rows:
  photos:
