# shellcheck shell=bash disable=SC2034
# The data stays, compressed or not.
cause='its data was not synced'

setup() { seq 20000 >file; }

workload() {
  if [ "$CONFIGURATION" = faulty ]; then gzip file; else gzip --synchronous file; fi
}

check() { seq 20000 | cmp - file || gzip --decompress <file.gz | cmp - <(seq 20000); }
