# Each service has something else on its machine: data, a written file, nothing written, or finished work.
x-service: &service
  image: localhost/redis:7
  restart: always
  init: true
  command: [sleep, infinity]
  environment:
    REDIS_ARGS: --appendonly yes  # so that it does not count as a cache
  deploy:
    placement:
      constraints: [node.labels.written == yes]
    update_config:
      monitor: 1s

services:
  uploads:
    <<: *service
  list:
    <<: *service
    volumes: [./members.txt:/members.txt]
  idle:
    <<: *service
    volumes: [./motd.txt:/motd.txt]
  seed:
    <<: *service
    restart: "no"
    command: [sh, -c, "until [ -e /tmp/go ]; do sleep 0.1; done"]
  themed:
    <<: *service
    volumes: [/usr/bin]  # The engine fills it with the image's files.
    deploy:
      replicas: 2
      placement:
        constraints: [node.labels.written == yes]
      update_config:
        monitor: 1s
