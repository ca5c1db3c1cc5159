# DOMAIN=shop.example.com DB_PASSWORD=... SECRET_KEY=... argosy app deploy examples/shop
#
# POST /orders stores an order in PostgreSQL, and queues its receipt in Redis.  GET /orders lists the orders,
# and GET /receipts/NUMBER.txt returns what the worker has written.
name: shop

x-app: &app
  build: app
  environment:
    DB_PASSWORD: ${DB_PASSWORD:?choose a password for the database}
    SECRET_KEY: ${SECRET_KEY:?choose a key for Django}

x-dependencies: &dependencies
  db: {condition: service_healthy}
  redis: {condition: service_started}
  migrate: {condition: service_completed_successfully}

services:
  db:
    image: postgres:15
    restart: unless-stopped
    stop_grace_period: 1m
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes:
      - pgdata:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
      interval: 5s
      start_period: 5m

  # Its queue is in the volume that the image declares, shop.redis_1_data.  To fail over, that must be replicated too.
  redis:
    image: redis:7
    restart: unless-stopped
    command: redis-server --appendonly yes

  migrate:
    <<: *app
    command: python3 -m django migrate
    depends_on:
      db: {condition: service_healthy}

  web:
    <<: *app
    restart: unless-stopped
    depends_on: *dependencies
    healthcheck:
      test: busybox wget -qO /dev/null http://127.0.0.1:8000/health
      interval: 5s
      start_period: 2m
    deploy:
      replicas: 2

  worker:
    <<: *app
    restart: unless-stopped
    command: rq worker --url redis://redis
    depends_on: *dependencies
    volumes:
      - receipts:/receipts

  nginx:
    image: nginx:1
    restart: unless-stopped
    depends_on: [web, worker]
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - receipts:/receipts:ro
    x-argosy:
      route: ${DOMAIN:-shop.localhost},port=80

volumes:
  pgdata:
  receipts:
