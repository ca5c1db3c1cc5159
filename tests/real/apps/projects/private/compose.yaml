# A variable from outside, a secret that only its owner may read, and a user whose variables nobody sets.
services:
  web:
    image: ${IMAGE}
    user: "${OWN_UID}:${OWN_GID}"
    command: [sleep, "99999"]
    stop_signal: SIGKILL
    environment: {STRIPE_SK: "${STRIPE_SK}"}
    healthcheck: {test: [CMD-SHELL, 'test "$$STRIPE_SK" = ${STRIPE_SK}'], interval: 500ms}
    secrets: [master]
secrets:
  master: {file: master.txt}
