services:
  db:
    image: localhost/postgres:15
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD: made-up}
    volumes: ["rows:/var/lib/postgresql/data"]
  queue:
    image: localhost/redis:7
    restart: unless-stopped
  files:
    image: argosy.test/musl:1
    command: [sh, -c, "${FILES:-exec sleep 9999}"]
    stop_signal: SIGKILL
    restart: "${RESTART:-always}"
    volumes: ["photos:/photos", "/etc/office:/books", "/kept", "./inbox:/inbox", "bound:/bound"]
  agent:
    image: argosy.test/musl:1
    command: [touch, /state/f]
    profiles: [extra]
    volumes: ["state:/state"]
volumes:
  rows:
  state:
  bound: {driver_opts: {type: none, o: bind, device: /etc/bound}}
  photos: {external: true}
