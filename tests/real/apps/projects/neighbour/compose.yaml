x-base: &base
  image: argosy.test/glibc:1
  pull_policy: never
  restart: always
  init: true
  networks: [default, proxy]
services:
  db:
    <<: *base
    command: probe serve 80 $COMPOSE_PROJECT_NAME
  app:
    <<: *base
    command: sleep 86400
networks:
  proxy: {external: true}
