x-database: &database
  PGHOST: db
  PGUSER: postgres
  PGPASSWORD: made-up-password

services:
  db:
    image: localhost/postgres:15
    restart: always
    environment: {POSTGRES_PASSWORD: made-up-password}
    volumes: ["rows:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -U postgres -h 127.0.0.1, interval: 2s, start_period: 2m}

  schema:  # it would fail if it ran twice
    image: localhost/postgres:15
    command: psql -1 -v ON_ERROR_STOP=1 -f /schema.sql
    environment: *database
    volumes: ["./schema.sql:/schema.sql:ro"]
    depends_on: {db: {condition: service_healthy}}

  server:
    image: localhost/servers:1
    restart: always
    command: pdns_server --api-key=${API_KEY}
    environment: *database
    volumes: ["./config:/etc/powerdns"]
    ports: ["8081:8081", "5353:53/udp"]
    depends_on: {schema: {condition: service_completed_successfully}}

volumes:
  rows:
