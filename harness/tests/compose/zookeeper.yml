services:
  zookeeper:
    image: zookeeper
    environment: {ZOO_TICK_TIME: "3000"}
