x-service: &service
  image: ${IMAGE:-argosy.test/musl:1}
  pull_policy: never
  network_mode: none
  command: [sleep, "9999"]
  stop_signal: SIGKILL
  restart: always
services:
  db:
    <<: *service
    volumes: ["${ROWS}:/data"]
  files:
    <<: *service
    restart: on-failure:3
    volumes: ["/etc/disk/files:/data"]
  web: *service
  tool:
    <<: *service
    restart: on-failure
    profiles: [extra]
