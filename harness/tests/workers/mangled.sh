#!/bin/sh
# A worker that keeps to the protocol until its third acquire. At the next request $1 it does $2 with the text $3, in
# which @ stands for the request's id.
n=0
mangle() {
  echo 'no such luck' >&2
  text=$(printf '%s' "$3" | sed "s/@/$id/g")
  case $2 in
  says) printf '%b\n' "$text" ;;
  half) printf '%b' "$text"; exit 0 ;;
  long) head -c 1100000 /dev/zero | tr '\0' x ;;
  exits) exit "$text" ;;
  dies) kill "-$text" $$ ;;
  stands) sleep 20 ;;
  silent) ;;
  esac
}
while read -r line; do
  id=${line#*\"id\":}
  id=${id%%[,\}]*}
  op=${line#*\"op\":\"}
  op=${op%%\"*}
  ok="{\"id\":$id,\"type\":\"ok\",\"value\""
  [ "$op" = acquire ] && n=$((n + 1))
  if [ "$op" = "$1" ] && { [ "$n" -ge 3 ] || [ "$1" = init ]; }; then
    mangle "$@"
    continue
  fi
  case $op in
  init) echo "$ok:{\"protocol\":1,\"name\":\"mangled\",\"clients\":1}}" ;;
  ping) echo "$ok:{\"claims\":[]}}" ;;
  acquire)
    if [ "$n" -lt 3 ]; then
      echo "{\"id\":$id,\"type\":\"fail\",\"error\":\"busy\"}"
    else
      echo "$ok:{\"owner\":\"o$id\",\"fence\":$id,\"ttl_ms\":60000}}"
    fi
    ;;
  release) echo "$ok:{\"held\":true}}" ;;
  read) echo "$ok:{\"value\":null}}" ;;
  *) echo "$ok:null}" ;;
  esac
done
