services:
  web:
    image: ${REGISTRY}/${APP}:stable
    restart: always
    stop_signal: SIGKILL
