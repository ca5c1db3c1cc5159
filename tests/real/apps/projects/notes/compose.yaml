# An application that is reached through a published port, and keeps its data in the project's folder.
services:
  web:
    image: argosy.test/musl:1
    command: [httpd, -f, -p, "80", -h, /www]
    init: true
    restart: unless-stopped
    ports: ["8080:80"]
    volumes:
      - ./www:/www:ro
      - ./data:/data
