# One service with a route, which counts its visits in a volume.
services:
  web:
    image: argosy.test/musl:1
    init: true
    restart: always
    command: [httpd, -f, -h, /www]
    environment:
      EDITION: ${EDITION:-first}
    volumes:
      - ./visit.sh:/www/cgi-bin/visit:ro
      - data:/data
    deploy:
      update_config: {monitor: 1s}
    x-argosy:
      route: counter.test,port=80

volumes:
  data:
