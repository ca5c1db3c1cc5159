x-app: &app
  image: ${REGISTRY}/app:stable
  environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: made-up}
services:
  db:
    image: ${REGISTRY}/postgres:latest
    restart: always
    environment: {POSTGRES_PASSWORD: made-up}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 60s}
  migrate:
    <<: *app
    command: sh -e /app/migrate
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *app
    command: sh -e /app/serve
    restart: always
    stop_signal: SIGKILL
    volumes: ["uploads:/uploads"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: "wget -qO- http://127.0.0.1/cgi-bin/users | grep users=", interval: 2s, retries: 5}
volumes:
  data:
  uploads:
