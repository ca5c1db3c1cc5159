# One service with a route and Docker's default interval, which says its edition. The edition "broken" exits.
# On any machine but ONLY_ON, it waits for the file /tmp/go.
services:
  web:
    image: argosy.test/musl:1
    init: true
    restart: always
    command:
      - sh
      - -c
      - |
        echo "$$EDITION starts"
        until [ -z "$$ONLY_ON" -o "$$ONLY_ON" = "$$ARGOSY_MACHINE" -o -e /tmp/go ]; do sleep 0.1; done
        [ "$$EDITION" != broken ] && exec httpd -f -h /www
    environment:
      EDITION: ${EDITION:-first}
      ONLY_ON: ${ONLY_ON:-}
    volumes:
      - ./edition.sh:/www/cgi-bin/edition:ro
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1/cgi-bin/edition"]
    deploy:
      update_config: {monitor: 1s}
    x-argosy:
      route: editions.test,port=80,tls=none
