# Every kind of mount, and passwords where people put them.
services:
  db:
    image: argosy.test/musl:1
    init: true
    command: [httpd, -f, -h, /var/lib/db]
    volumes:
      - ./data:/var/lib/db

  app:
    image: argosy.test/glibc:1
    init: true
    tty: true
    stdin_open: true
    entrypoint: [sh, /start.sh]
    command: ["--password=${PASSWORD}"]
    environment:
      DB_PASSWORD: ${PASSWORD}
      DB_URL: http://wiki:${PASSWORD}@db/
    env_file: wiki.env
    volumes:
      - ./start.sh:/start.sh
      - ./pages:/www:ro
      - uploads:/www/uploads
    configs:
      - motd
      - {source: settings, target: /etc/wiki.ini}
    secrets:
      - {source: token, target: api-token, uid: "33", mode: 0400}
    depends_on: [db]

  thumbnails:
    image: argosy.test/musl:1
    init: true
    command: [sleep, inf]
    volumes:
      - uploads:/uploads:ro

configs:
  motd:
    content: Welcome to ${COMPOSE_PROJECT_NAME}
  settings:
    file: wiki.ini

secrets:
  token:
    file: token.txt

volumes:
  uploads:
