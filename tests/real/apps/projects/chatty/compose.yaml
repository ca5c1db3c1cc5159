services:
  web_app:
    build: .
    restart: always
    # Like Puma, it exits with an error status when it is asked to stop.
    command: [sh, -c, "${FIRST:-true}; seq 60; trap 'exit 1' TERM; sleep 86400 & wait"]
    environment:
      DB_PASSWORD: swordfish-1234
    volumes: ["data:/data"]
volumes:
  data:
