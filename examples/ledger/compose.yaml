# PostgreSQL with point-in-time recovery by pgBackRest; see docs/guides/point-in-time-recovery.md.
name: ledger

x-postgres: &postgres
  build: db
  environment:
    POSTGRES_PASSWORD: ${DB_PASSWORD:?choose a password for the database}
    PGBACKREST_STANZA: ledger
    PGBACKREST_PG1_PATH: /var/lib/postgresql/data
    PGBACKREST_REPO1_PATH: /archive
    PGBACKREST_REPO1_RETENTION_FULL: "7"
    PGBACKREST_LOG_LEVEL_FILE: "off"

services:
  db:
    <<: *postgres
    restart: unless-stopped
    stop_grace_period: 1m
    # Without hot_standby, clients cannot read half-recovered data.
    command: >-
      postgres -c archive_mode=on -c archive_command='pgbackrest archive-push %p' -c archive_timeout=60
      -c hot_standby=off
    volumes:
      - pgdata:/var/lib/postgresql/data
      - archive:/archive
      - socket:/var/run/postgresql
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
      interval: 5s
      start_period: 1h

  backup:
    <<: *postgres
    user: postgres
    command: sh -c 'pgbackrest stanza-create && pgbackrest backup --type=full --start-fast'
    depends_on:
      db: {condition: service_healthy}
    volumes:
      - pgdata:/var/lib/postgresql/data:ro
      - archive:/archive
      - socket:/var/run/postgresql
    x-argosy:
      schedule: "0 2 * * *"

volumes:
  pgdata:
  archive:
  socket:
