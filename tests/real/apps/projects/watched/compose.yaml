x-base: &base
  image: argosy.test/glibc:1
  pull_policy: never
  init: true
  volumes: ["data:/data"]
services:
  migrate:
    <<: *base
    command: sh -c "exit ${MIGRATION:-0}"
  web:
    <<: *base
    restart: always
    command: probe serve 8080 shop
    expose: ["8080"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck: {test: "! cat /data/broken", interval: 5s, retries: 2}
volumes:
  data:
