# DOMAIN=blog.example.com DB_PASSWORD=... argosy app deploy examples/wordpress
name: blog

services:
  web:
    build: web
    restart: always
    depends_on:
      wordpress: {condition: service_healthy}
    healthcheck:
      test: busybox wget -qO /dev/null http://127.0.0.1:8080/.health
      interval: 5s
      start_period: 1m
    deploy:
      replicas: 2
      update_config: {order: start-first, monitor: 2s}
    x-argosy:
      route: ${DOMAIN:-blog.localhost},port=8080

  wordpress:
    build: wordpress
    restart: always
    depends_on:
      db: {condition: service_healthy}
    environment:
      DB_PASSWORD: ${DB_PASSWORD:?choose a password for the database}
    volumes:
      - uploads:/usr/share/wordpress/wp-content/uploads
    healthcheck:
      test: busybox wget -qO /dev/null http://127.0.0.1:8080/wp-admin/install.php
      interval: 5s
      start_period: 2m

  db:
    build: db
    restart: always
    environment:
      DB_PASSWORD: ${DB_PASSWORD}
    volumes:
      - database:/var/lib/mysql
    healthcheck:
      test: MYSQL_PWD="$$DB_PASSWORD" mariadb --no-defaults -h 127.0.0.1 -u wordpress -e 'DO 1'
      interval: 5s
      start_period: 5m

volumes:
  uploads:
  database:
