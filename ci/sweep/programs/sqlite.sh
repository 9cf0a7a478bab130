# shellcheck shell=bash disable=SC2034
# A committed row stays.
cause='its data was not synced'

setup() { sqlite3 db 'create table numbers (n, padding)'; }

workload() {
  local -A synchronous=([faulty]=off [correct]=extra)
  for number in 1 2; do
    sqlite3 db "pragma synchronous=${synchronous[$CONFIGURATION]}; insert into numbers values ($number, zeroblob(5000))"
    echo $number
  done
}

check() {
  [ "$(sqlite3 db 'pragma integrity_check')" = ok ]
  [ "$(sqlite3 db 'select count(*) from numbers')" -ge "$(wc -l)" ]
}
