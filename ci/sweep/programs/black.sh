# shellcheck shell=bash disable=SC2034
# The source is whole, old or new, on a full disk.
options=(--faults 'full,short-write')
cause='overwritten in place'
export BLACK_CACHE_DIR=/dev/null/cache

setup() { printf 'x%d=1\n' {1..1000} >source.py; }

workload() {
  if [ "$CONFIGURATION" = faulty ]; then
    black --quiet source.py
  else
    black --quiet - <source.py | cat >new.py
    mv new.py source.py
  fi
}

check() { [ "$(wc -l <source.py)" = 1000 ]; }
