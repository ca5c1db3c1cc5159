# Traefik takes its routes from the store, with its default root key. The program is mounted into an image with glibc.
x-service: &service
  init: true
  deploy:
    update_config: {monitor: 1s}
    placement: {constraints: [node.hostname == h2]}

services:
  proxy:
    <<: *service
    image: nginx:1
    command:
      - /traefik
      - --providers.etcd.endpoints=127.0.0.1:14001
      - --entrypoints.web.address=:80
      - --global.checknewversion=false
      - --global.sendanonymoususage=false
    volumes: ["${TRAEFIK:?}:/traefik:ro"]
    x-argosy:
      keys: ["traefik read prefix"]
  web:
    <<: *service
    image: argosy.test/musl:1
    command: [sh, -c, "mkdir /tmp/www; echo one >/tmp/www/one; echo two >/tmp/www/two; exec httpd -f -h /tmp/www"]
    x-argosy:
      keys: ["traefik/ write", "/ write prefix", "/tenants/${STAGE} read"]
