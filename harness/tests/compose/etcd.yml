services:
  etcd:
    image: quay.io/coreos/etcd
    command: etcd --election-timeout=2000 --heartbeat-interval=200 --listen-client-urls=http://0.0.0.0:4001 --advertise-client-urls=http://etcd:4001
