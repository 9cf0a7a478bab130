# shellcheck shell=bash disable=SC2034
# The file is whole, old or new. The library ignores a short write, so its space must be allocated first.
cause='short count'

setup() { echo old >file; }

workload() {
  local -A options=(
    [faulty]='{}'
    [correct]='{ tmpfileCreated: (path) => child_process.execFileSync("fallocate", ["--length", "20000", path]) }'
  )
  node --eval "require('write-file-atomic').sync('file', 'x'.repeat(20000), ${options[$CONFIGURATION]})"
}

check() { [ "$(cat file)" = old ] || [ "$(tr -cd x <file | wc -c)" = 20000 ]; }
