services:
  cache:
    build: image
    restart: always
    command: redis-server --appendonly yes
    environment:
      EDITION: ${EDITION:-1}
      API_KEY: ${API_KEY}
    volumes: ["./motto:/motto:ro"]
    deploy:
      placement: {constraints: [node.hostname == h1]}

  store:
    image: localhost/redis:7
    restart: always
    command: redis-server --appendonly yes
    volumes: ["rows:/data"]
    deploy:
      placement: {constraints: [node.hostname == h2]}

  seed:
    image: localhost/nginx:1
    command: sh -c "echo seeded >>/data/seeds"
    volumes: ["rows:/data"]
    deploy:
      placement: {constraints: [node.hostname == h2]}

  front:
    image: localhost/nginx:1
    restart: always
    depends_on:
      seed: {condition: service_completed_successfully}

volumes:
  rows:
