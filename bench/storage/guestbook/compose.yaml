# The file has no depends_on, so Argosy must recognize the database.
services:
  web:
    image: localhost/clerk:1
    pull_policy: never
    restart: always
    command: [python3, /server.py]
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: only-for-tests}
    volumes: ["./server.py:/server.py:ro"]
    x-argosy:
      route: guestbook.localhost,port=8080
  db:
    image: localhost/postgres:15
    pull_policy: never
    restart: always
    environment: {POSTGRES_PASSWORD: only-for-tests}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
      interval: 5s
      start_period: 2m

volumes:
  db: {x-argosy: {size: 256M}}
