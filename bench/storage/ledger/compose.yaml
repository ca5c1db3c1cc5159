x-clerk: &clerk
  image: localhost/clerk:1
  pull_policy: never
  restart: always
x-postgres: &postgres
  image: localhost/postgres:15
  pull_policy: never
  restart: always
  user: postgres  # as root, this image would change the owner of all files at each start
  environment: {POSTGRES_PASSWORD: only-for-tests, PGUSER: postgres}

services:
  clerk:
    <<: *clerk
    command: [python3, /clerk.py]
    volumes: ["./clerk.py:/clerk.py:ro"]
    ports: ["7100:7100"]
    deploy: {mode: global}
  postgres:
    <<: *postgres
    volumes: ["postgres:/var/lib/postgresql/data"]

  peer:
    <<: *postgres
    profiles: [timed]
    volumes: ["peer:/var/lib/postgresql/data"]

  mariadb:
    image: localhost/mariadb:10
    pull_policy: never
    restart: always
    profiles: [faults]
    volumes: ["mariadb:/var/lib/mysql"]
  sqlite:
    <<: *clerk
    profiles: [faults]
    command: [python3, /clerk.py, sqlite]
    volumes: ["./clerk.py:/clerk.py:ro", "sqlite:/data"]
  uploads:
    <<: *clerk
    profiles: [faults]
    command: [python3, /clerk.py, uploads]
    volumes: ["./clerk.py:/clerk.py:ro", "uploads:/data"]
    deploy: {replicas: 2}

volumes:
  postgres: {x-argosy: {size: 1G}}
  peer: {x-argosy: {storage: local}}
  mariadb: {x-argosy: {size: 256M}}
  sqlite: {x-argosy: {size: 64M, sync: true}}  # its writer does not sync its commits
  uploads: {x-argosy: {storage: shared, size: 256M}}
