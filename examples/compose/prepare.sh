#!/bin/sh
# Copies the fencepost program, which contains raftlock, and its libraries into the image's files.
set -eu
program=$(realpath "${1:-$(command -v fencepost)}")
cd "$(dirname "$0")"
mkdir -p rootfs/empty rootfs/libraries
cp "$program" rootfs/fencepost
# The loader must keep its path. The libraries may come from folders that it would not search.
ldd "$program" | awk '$1 ~ "^/" { print $1 }' | xargs -r cp --dereference --parents -t rootfs
ldd "$program" | awk '$2 == "=>" { print $3 }' | xargs -r cp --dereference -t rootfs/libraries
