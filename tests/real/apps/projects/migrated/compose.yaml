services:
  migrate:
    image: localhost/box:1
    command: [sh, /code/migrate]
    volumes: ["./code:/code"]
  app:
    image: localhost/box:1
    volumes: ["./code:/code"]
    depends_on: {migrate: {condition: service_completed_successfully}}
