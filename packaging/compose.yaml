# Three members, an agent and the console, for development. The secrets in compose/ are public.
#
#   packaging/image && docker load -i target/image/beanpole.tar
#   docker compose -f packaging/compose.yaml up -d
#
# Applications connect to localhost:11300. The console is at http://localhost:11380/, with the password `beanpole`.
# `down` keeps the jobs, and `down -v` deletes them.
name: beanpole

x-member: &member
  image: ${BEANPOLE_IMAGE:-beanpole:0.8.0}
  restart: unless-stopped
  environment:
    BEANPOLE_MEMORY: 256M
    BEANPOLE_METRICS: 0.0.0.0:11380
    BEANPOLE_METRICS_PLAINTEXT: "true"
    BEANPOLE_CONSOLE: "true"
    BEANPOLE_CONSOLE_PASSWORD: /etc/beanpole/console-password

services:
  queue-1:
    <<: *member
    command: [member, --declaration, /etc/beanpole/cluster.toml, --address, queue-1]
    volumes: ["queue-1:/var/lib/beanpole", "./compose:/etc/beanpole:ro,z"]
    ports: ["127.0.0.1:11380:11380"]
  queue-2:
    <<: *member
    command: [member, --declaration, /etc/beanpole/cluster.toml, --address, queue-2]
    volumes: ["queue-2:/var/lib/beanpole", "./compose:/etc/beanpole:ro,z"]
  queue-3:
    <<: *member
    command: [member, --declaration, /etc/beanpole/cluster.toml, --address, queue-3]
    volumes: ["queue-3:/var/lib/beanpole", "./compose:/etc/beanpole:ro,z"]
  agent:
    image: ${BEANPOLE_IMAGE:-beanpole:0.8.0}
    restart: unless-stopped
    command:
      - agent
      - --listen=0.0.0.0:11300
      - --peers=queue-1,queue-2,queue-3
      - --secret-file=/etc/beanpole/app.secret
      - --state-dir=/var/lib/beanpole/agent
      - --drain-timeout=10m
    # The agent stops before the members, and waits up to 10 minutes for reserved jobs. Let your workers depend on it in turn.
    depends_on: [queue-1, queue-2, queue-3]
    stop_grace_period: 615s
    volumes: ["./compose:/etc/beanpole:ro,z"]
    ports: ["127.0.0.1:11300:11300"]

volumes:
  queue-1:
  queue-2:
  queue-3:
