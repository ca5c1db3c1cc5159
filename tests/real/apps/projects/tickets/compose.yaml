# PostgreSQL with a folder of certificates, which the test creates, and ports that the network keeps on loopback.
services:
  db:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: made-up-password}
    command: postgres -c ssl=on -c ssl_cert_file=/certs/server.crt -c ssl_key_file=/certs/server.key
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 2s, start_period: 5m}
    ports: ["${PORT:-8200}:5432"]
    volumes: ["pgdata:/var/lib/postgresql/data", "./certs:/certs:ro"]
    secrets: [key]
  signer:
    image: postgres:15
    pull_policy: never
    restart: always
    user: "1234"
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: ["./certs/server.key:/single.key", "notes:/var/lib/postgresql/data"]
    secrets: [key]
networks:
  default:
    driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}
volumes:
  pgdata:
  notes:
secrets:
  key: {file: certs/server.key}
