services:
  redis:
    image: redis
    command: redis-server --port 7000 --requirepass hunter2x --appendonly yes --appendfsync always
