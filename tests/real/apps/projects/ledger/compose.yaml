services:
  store:
    image: localhost/postgres:15
    restart: always
    environment: {POSTGRES_PASSWORD: ledger}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -U postgres -h 127.0.0.1, interval: 2s, start_period: 2m}
  app:
    image: localhost/postgres:15
    restart: always
    depends_on: {store: {condition: service_healthy}}
    stop_signal: SIGTERM
    environment: {PGUSER: postgres, PGPASSWORD: ledger, PGHOST: store, PGCONNECT_TIMEOUT: 2}
    volumes: ["log:/log"]
    command:
      - sh
      - -c
      - |
        trap exit TERM
        while :; do
          n=$$(cat /proc/sys/kernel/random/uuid)
          psql -qc "create table if not exists t(n text); insert into t values('$$n')" && echo $$n >> /log/acked
          sleep 0.1
        done
volumes: {data: , spare: , log: }
