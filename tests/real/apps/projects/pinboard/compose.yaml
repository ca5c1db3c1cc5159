services:
  web:
    image: 127.0.0.1:5000/pinboard:1
    command: [sh, /site/serve.sh]
    restart: always
    mem_limit: 64m
    memswap_limit: 64m
    stop_grace_period: 10m
    environment:
      PGHOST: db
      PGUSER: postgres
      PGPASSWORD: correct-horse
      PGCONNECT_TIMEOUT: "60"
      RELEASE: ${RELEASE:-1}
    labels: {role: web}
    ports: ["8080:8080"]
    volumes: ["./site:/site:ro"]
    healthcheck: {test: "test ! -e /dev/shm/sick", interval: 3s, timeout: 20s, retries: 2}
    depends_on:
      db: {condition: service_healthy}
  db:
    image: 127.0.0.1:5000/pinboard:1
    # The file `replay` stands for a long log. A recovery that is interrupted begins again.
    command:
      - sh
      - -ec
      - |
        if [ -e $$PGDATA/replay ]; then sleep $$(cat $$PGDATA/replay); rm $$PGDATA/replay; fi
        exec docker-entrypoint.sh postgres
    restart: always
    stop_signal: SIGINT
    environment: {POSTGRES_PASSWORD: correct-horse}
    labels: {role: db}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: "test ! -e /dev/shm/sick && pg_isready -U postgres", interval: 3s, timeout: 9s, retries: 2, start_period: 54s}
volumes:
  data:
