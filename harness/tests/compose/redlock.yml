services:
  redis1:
    image: valkey/valkey
  redis2:
    image: valkey/valkey
  redis3:
    image: valkey/valkey
