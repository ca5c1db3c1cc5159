services:
  db:
    image: localhost/postgres:15
    restart: always
    environment:
      POSTGRES_PASSWORD: only-for-tests
    volumes:
      - rows:/var/lib/postgresql/data
    deploy:
      placement:
        constraints: [node.labels.pool == data]
      update_config:
        monitor: 2s
volumes:
  rows:
