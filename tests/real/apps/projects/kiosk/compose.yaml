# A site whose check fails while /tmp/broken exists, and one without a check that listens once /tmp/ready exists.
services:
  web:
    image: busybox:1
    init: true
    command: sh -c 'echo open > /data/index.html && exec httpd -f -h /data'
    volumes: [data:/data]
    healthcheck: {test: test ! -e /tmp/broken, interval: 3s, retries: 1}
    x-argosy:
      route: ["kiosk.test,tls=none", "lenient.test,fail-open"]
  late:
    image: busybox:1
    init: true
    command: sh -c 'until test -e /tmp/ready; do sleep 1; done; echo open > /tmp/index.html; exec httpd -f -h /tmp'
    x-argosy:
      route: late.test,tls=none

volumes:
  data:
