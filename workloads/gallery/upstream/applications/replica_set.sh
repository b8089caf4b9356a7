#!/bin/sh
# `create` asks for two pods, and `check` fails if there are more.
set -eu

api() {
    path=$1
    shift
    curl --fail --silent --show-error --insecure --header 'Authorization: Bearer fencepost' \
        --header 'Content-Type: application/json' "https://127.0.0.1:6443$path" "$@"
}

if [ "$1" = create ]; then
    api /api/v1/namespaces/default/serviceaccounts --data '{"metadata": {"name": "default"}}'
    api /apis/apps/v1/namespaces/default/replicasets --data '{
        "metadata": {"name": "web"},
        "spec": {
            "replicas": 2,
            "selector": {"matchLabels": {"app": "web"}},
            "template": {
                "metadata": {"labels": {"app": "web"}},
                "spec": {"containers": [{"name": "web", "image": "web"}]}
            }
        }
    }'
else
    list=$(api /api/v1/namespaces/default/pods)
    pods=$(echo "$list" | grep -c '"generateName"' || true)
    echo "$pods pods"
    [ "$pods" -le 2 ]
fi
