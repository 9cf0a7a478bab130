# shellcheck shell=bash disable=SC2034
# An acknowledged key stays. The server is a daemon, and listens only on a socket beside the disk.
# An append can leave zeros, on ext4 too. Redis refuses to start with them, so the check cuts them off first.
options=(--model ext4 --faults 'power-loss,torn-write')
cause='its data was not synced'

start() {
  local -A appendfsync=([faulty]=no [correct]=always)
  socket=${QUOTAFS_DIR:?}.socket
  rm -f "$socket"
  redis-server --port 0 --unixsocket "$socket" --daemonize yes --pidfile /dev/null --save '' \
    --appendonly yes --appendfsync "${appendfsync[$CONFIGURATION]}"
  until [ "$(request ping 2>&1)" = PONG ]; do sleep 0.02; done
}

request() { redis-cli -e -s "$socket" "$@"; }

setup() { start; }

workload() {
  start
  for key in a b c; do
    request set $key value >/dev/null
    echo $key
  done
}

check() {
  redis-check-aof --fix appendonlydir/appendonly.aof.manifest <<<y
  start
  while read -r key; do [ "$(request get "$key" </dev/null)" = value ]; done
}
