services:
  dns:
    image: argosy.test/glibc:1
    restart: always
    init: true
    command: probe serve 53 dns
    ports: ["53:53/tcp", "53:53/udp"]
