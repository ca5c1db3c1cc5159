services:
  web:
    image: localhost/servers:1
    restart: always
    user: "999:999"
    init: true
    command: fossil server --create --port 8080 --mainmenu /config/menu /data/code.fossil
    environment: {USER: admin, HOME: /tmp}
    volumes: ["./data:/data", "./config:/config"]
    ports: ["8080:8080"]
