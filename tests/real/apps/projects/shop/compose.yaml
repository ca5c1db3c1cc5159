# Three tiers on three machines, with a migration and a route. The tests set the variables.
x-base: &base
  image: argosy.test/musl:1
  init: true
  restart: unless-stopped

services:
  db:
    <<: *base
    # It listens only after a while, so whoever does not wait for its health fails.
    command: [sh, /db.sh]
    environment:
      EDITION: ${DB_EDITION:-1}
    volumes:
      - ./db.sh:/db.sh:ro
      - data:/data
    healthcheck:
      test: [CMD, probe, get, 127.0.0.1, "80", /cgi-bin/schema]
      interval: 1s
      timeout: 30s
      start_period: 2m
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: [node.hostname == h1]}

  cache:
    <<: *base
    command: [probe, serve, "80", cache]

  migrate:
    <<: *base
    restart: "no"
    command: [sh, -c, "${MIGRATION:-probe get db 80 /cgi-bin/schema?1}"]
    depends_on:
      db: {condition: service_healthy}
    deploy:
      placement: {constraints: [node.hostname == h2]}

  web:
    <<: *base
    command: [sh, /web.sh]
    environment:
      EDITION: ${WEB_EDITION:-1}
    volumes:
      - ./web.sh:/web.sh:ro
    secrets: [key]
    depends_on:
      cache: {condition: service_started}
      migrate: {condition: service_completed_successfully}
    healthcheck:
      test: probe get 127.0.0.1 80
      interval: 1s
      timeout: 30s
      start_period: 2m
    deploy:
      replicas: 2
      update_config: {monitor: 1s}
    x-argosy:
      route: shop.test,port=80

secrets:
  key:
    environment: SHOP_KEY

volumes:
  data:
