services:
  web:
    image: ${PROBE_IMAGE}
    pull_policy: never
    restart: always
    command: probe serve 80 web
    environment: {REVISION: "${REVISION:-1}"}
    deploy: {replicas: 2}
    healthcheck: {test: probe get 127.0.0.1 80, interval: 10s}
  admin:
    image: ${PROBE_IMAGE}
    pull_policy: never
    restart: always
    command: probe serve 80 admin
    ports: ["8080:80"]
  # Once it has a table, it exits at the first failure of a lookup, a connection or a commit.
  writer:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: made-up}
    command:
      - sh
      - -c
      - |
        until psql -c 'create table if not exists sales ()'; do sleep 1; done
        while psql -c 'insert into sales default values'; do sleep 1; done
    depends_on: [db]
  db:
    image: postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: made-up}
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data: {x-argosy: {size: 512M}}
