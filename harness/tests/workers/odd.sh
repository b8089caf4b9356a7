#!/bin/sh
# A worker that keeps to the protocol until its third acquire, and then does what $1 says.
n=0
while read -r line; do
  id=${line#*\"id\":}
  id=${id%%[,\}]*}
  ok="{\"id\":$id,\"type\":\"ok\""
  # Some runtimes print a byte order mark, and some programs end their lines twice.
  [ "$1" = untidy ] && printf '\r\n \n\357\273\277'
  case $line in
  *'"op":"init"'*)
    [ "$1" = sleeps ] && { echo 'not yet awake' >&2; continue; }
    echo "$ok,\"value\":{\"protocol\":1,\"name\":\"odd\",\"clients\":12}}" ;;
  *'"op":"ping"'*) echo "$ok,\"value\":{\"claims\":[]}}" ;;
  *'"op":"acquire"'*)
    n=$((n + 1))
    if [ "$1" = elsewhere ]; then
      echo "{\"id\":$id,\"type\":\"info\",\"error\":\"400 Bad Request\"}"
    elif [ "$n" -ge 3 ]; then
      case $1 in
      rubbish) echo 'what?' ;;
      twice) echo "{\"id\":$id,\"type\":\"fail\",\"error\":\"busy\"}"; echo "{\"id\":$id,\"type\":\"fail\",\"error\":\"busy\"}" ;;
      unasked) echo '{"id":999999,"type":"ok","value":null}' ;;
      dies | untidy) echo 'no such luck' >&2; exit 7 ;;
      hangs) ;;
      floods) yes "{\"event\":\"queued\",\"id\":$id}" ;;
      noisy) head -c 40000000 /dev/zero >&2; echo 'no such luck' >&2; exit 7 ;;
      dies-late) [ "$n" -lt 14 ] || { echo 'no such luck' >&2; exit 7; } ;;
      rubbish-late) [ "$n" -lt 14 ] || { echo 'no such luck' >&2; echo 'what?'; } ;;
      esac
    else
      echo "{\"id\":$id,\"type\":\"fail\",\"error\":\"busy\"}"
    fi
    ;;
  *) echo "$ok,\"value\":null}" ;;
  esac
done
