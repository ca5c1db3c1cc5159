services:
  db:
    image: localhost/postgres:15
    restart: always
    environment: {POSTGRES_PASSWORD: journal}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 1s, start_period: 5m}
  migrate:
    image: localhost/postgres:15
    environment: {PGPASSWORD: journal}
    entrypoint: [psql, -h, db, -U, postgres, -c, "create table if not exists runs (); insert into runs default values"]
    depends_on: {db: {condition: service_healthy}}
  web:
    image: ${WEB_IMAGE}
    restart: always
    command: [sh, -c, "${START:-sleep 1}; exec probe serve 80 web"]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    x-argosy: {route: "journal.test,tls=none"}
volumes:
  data:
