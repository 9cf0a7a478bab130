# shellcheck shell=bash disable=SC2034
# The copy is whole, old or new.
cause='renamed before its data was synced'

setup() {
  seq 5000 >source
  echo old >copy
}

workload() {
  if [ "$CONFIGURATION" = faulty ]; then rsync source copy; else rsync --fsync source copy; fi
}

check() { [ "$(cat copy)" = old ] || cmp source copy; }
