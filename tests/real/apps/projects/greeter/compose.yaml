# Images that exist only in the client's engine; two services share one.
services:
  app:
    build:
      context: app
      args:
        GREETING: ${GREETING:-hello}
    image: greeter
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: [node.hostname == h3]}

  worker:
    image: greeter
    init: true
    command: [sh, -c, "cat /greeting; sleep inf"]
    healthcheck: {disable: true}
    deploy:
      update_config: {monitor: 1s}
      placement: {constraints: [node.hostname == h1]}
