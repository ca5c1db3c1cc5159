services:
  web:
    image: argosy.test/musl:1
    init: true
    command: probe serve 8080 wiki
    networks: [proxy]
    labels:
      - traefik.enable=true
      - traefik.http.routers.wiki.rule=Host(`wiki.test`)
      - traefik.http.routers.wiki.entrypoints=websecure
      - traefik.http.routers.wiki.tls.certresolver=letsencrypt
      - traefik.http.routers.wiki.middlewares=staff
      - traefik.http.middlewares.staff.basicauth.users=${USERS}
      - traefik.http.services.wiki.loadbalancer.server.port=8080
networks:
  proxy: {external: true}
