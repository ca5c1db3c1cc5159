services:
  files:
    image: argosy.test/musl:1
    command: [sleep, "9999"]
    stop_signal: SIGKILL
    volumes: ["./data:/data"]
    deploy:
      placement: {constraints: ["node.hostname == h2"]}
