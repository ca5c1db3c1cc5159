# An application whose PostgreSQL and exports are in directories of the machine.  The test adds www/busybox.
services:
  web:
    image: postgres:15
    command: [/www/busybox, httpd, -f, -p, "80", -h, /www]
    init: true
    restart: unless-stopped
    stop_signal: SIGTERM
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: made-up, PGCONNECT_TIMEOUT: "10"}
    ports: ["8081:80"]
    tmpfs: [/var/lib/postgresql/data]
    volumes:
      - ./www:/www:ro
      - /opt/stock/exports:/exports
  db:
    image: postgres:15
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD: made-up}
    volumes:
      - /opt/stock/postgres:/var/lib/postgresql/data
