# Only api is in both networks. proxy and db are on one machine, and api is on another.
x-base: &base
  image: argosy.test/musl:1
  deploy:
    placement: {constraints: [node.hostname == h2]}

services:
  proxy:
    <<: *base
    command: [probe, serve, "80", proxy]
    networks: [front]

  api:
    image: argosy.test/glibc:1
    container_name: the_api
    command: [probe, serve, "80", api]
    networks:
      front: {aliases: [backend]}
      back:
    deploy:
      placement: {constraints: [node.hostname == h3]}

  db:
    <<: *base
    command: [probe, serve, "80", "db-of-${COMPOSE_PROJECT_NAME}"]
    networks:
      back: {aliases: [postgres]}

networks:
  front:
  back:
    internal: true
