services:
  gateway:
    image: localhost/box:1
    hostname: ${NAME:-gate}
    environment: {EDITION: "${EDITION:-1}"}
    cap_add: [NET_ADMIN]
    sysctls: {net.ipv4.ip_forward: 1}
    ports: ["8090:80"]
  web:
    image: localhost/box:1
    command: [sh, -c, "${START:-exec probe serve 80 behind}"]
    network_mode: service:gateway
    volumes: ["rows:/data"]
  visitor:
    image: localhost/box:1
volumes: {rows: }
