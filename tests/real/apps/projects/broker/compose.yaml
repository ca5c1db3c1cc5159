services:
  queue:
    image: localhost/rabbitmq:3.10
    restart: always
    hostname: ${HOST_NAME:-}
    environment: {EDITION: "${EDITION:-1}"}
    volumes: ["messages:/var/lib/rabbitmq"]
  worker:
    image: localhost/rabbitmq:3.10
    command: [sleep, infinity]
    init: true
    restart: always
    tmpfs: [/var/lib/rabbitmq]
    deploy: {replicas: 2}
volumes:
  messages:
