services:
  db:
    image: localhost/postgres:15
    restart: always
    environment: {POSTGRES_PASSWORD: only-for-tests}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 100}
    volumes: ["rows:/var/lib/postgresql/data"]
    deploy:
      placement: {constraints: [node.hostname == h2]}
  report:
    image: localhost/postgres:15
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: only-for-tests}
    depends_on:
      db: {condition: service_healthy}
    command: [psql, -c, "create table if not exists reports ()"]
    x-argosy: {schedule: "${WHEN:-0 0 29 2 *}"}
  web:
    image: argosy.test/musl:1
    command: [sh, -c, "exec probe serve 80 $$ARGOSY_UNIT"]
    restart: always
    secrets: [token]
volumes:
  rows:
secrets:
  token: {environment: TOKEN}
