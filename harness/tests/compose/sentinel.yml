# Sentinel in the official image, with a timer of its own.
services:
  primary:
    image: redis
    command: redis-server --appendonly yes
  replica:
    image: redis
    command: redis-server --appendonly yes --replicaof primary 6379
  sentinel:
    image: redis
    deploy: {replicas: 3}
    command:
      - sh
      - -c
      - |
        echo 'sentinel resolve-hostnames yes' > /tmp/sentinel.conf
        echo 'sentinel monitor locks primary 6379 2' >> /tmp/sentinel.conf
        echo 'sentinel down-after-milliseconds locks 5000' >> /tmp/sentinel.conf
        exec redis-sentinel /tmp/sentinel.conf
