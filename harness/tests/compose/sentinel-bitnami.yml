# Sentinel with passwords, and the timer of its image.
services:
  primary:
    image: bitnami/redis
    environment: {REDIS_REPLICATION_MODE: master, REDIS_PASSWORD: hunter2x}
  replica:
    image: bitnami/redis
    environment: {REDIS_REPLICATION_MODE: slave, REDIS_MASTER_HOST: primary, REDIS_PASSWORD: hunter2x}
  sentinel:
    image: bitnami/redis-sentinel
    deploy: {replicas: 3}
    environment: {REDIS_MASTER_HOST: primary, REDIS_SENTINEL_PASSWORD: hunter3x}
