# The shape of examples/wordpress: built images, two web servers behind a route, and a service with a volume.
name: blog

services:
  web:
    build: .
    command: /bin/busybox httpd -f -p 8080 -h /www
    restart: always
    stop_signal: SIGKILL
    depends_on: [db]
    deploy:
      replicas: 2
    x-argosy:
      route: ${DOMAIN},port=8080

  db:
    build: .
    command:
      - /bin/busybox
      - sh
      - -c
      - test -s /data/post || /bin/busybox cat /proc/sys/kernel/random/uuid > /data/post; exec /bin/busybox httpd -f -p 8080 -h /data
    restart: always
    stop_signal: SIGKILL
    environment:
      DB_PASSWORD: ${DB_PASSWORD}
    volumes:
      - database:/data

volumes:
  database:
