# PostgreSQL with a job that cannot run twice, and a web server with all that a clone must copy or drop.
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: "${DB_PASSWORD}"}
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 2s, start_period: 5m}
    volumes: [rows:/var/lib/postgresql/data]
  migrate:
    image: postgres:15
    pull_policy: never
    environment: {PGPASSWORD: "${DB_PASSWORD}"}
    command: [psql, -h, db, -U, postgres, -c, "${MIGRATION:-create table invoices (id serial primary key, customer text)}"]
    depends_on: {db: {condition: service_healthy}}
  web:
    build: {context: web, args: {VERSION: "${VERSION:-1}"}}
    command: probe serve 80 billing
    restart: always
    stop_signal: SIGKILL
    ports: ["8070:80"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    volumes: [uploads:/uploads, archive:/archive, "./motto:/motto:ro"]
networks:
  default: {name: company-lan}
volumes:
  rows:
  archive: {name: company-archive}
  uploads:
    x-argosy: {storage: "${UPLOADS:-local}"}
