services:
  consul:
    image: hashicorp/consul
    command: agent -server -bootstrap-expect=1 -client=0.0.0.0
