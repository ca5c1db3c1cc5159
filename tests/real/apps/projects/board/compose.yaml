# An application whose data is in the database of the project shared-db.
services:
  web:
    image: argosy.test/musl:1
    command: [httpd, -f, -p, "80", -h, /www]
    init: true
    restart: unless-stopped
    ports: ["8082:80"]
    networks: [default, database]
    volumes:
      - ./www:/www:ro
networks:
  database:
    external: true
    name: shared-db_default
