# Swarm would repeat the import, and Compose would not.
services:
  import:
    image: localhost/box:1
    command: sh -c 'echo imported >> /state/rows; sleep 15'
    volumes: ["state:/state"]
    deploy:
      placement: {constraints: [node.hostname == h1]}
volumes: {state: {}}
