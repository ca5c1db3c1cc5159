services:
  pg:
    image: argosy.test/glibc:1
    restart: always
    command: probe serve 5432 pg
