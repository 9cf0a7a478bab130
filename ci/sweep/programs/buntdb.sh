# shellcheck shell=bash disable=SC2034
# An acknowledged key stays, also if the server refuses one request on a full disk and accepts the next.
# BuntDB ignores the result of fsync, so no version passes a failed sync.
options=(--model ext4 --faults 'full,short-write,space-returns,power-loss,torn-write')
cause='a partial write was left in the file'
program=$TARGET/buntdb/$CONFIGURATION/store

prepare() (
  local -A version=([faulty]=v1.2.1 [correct]=v1.2.3)
  mkdir -p "${program%/*}"
  cd "${program%/*}" || exit
  cp "$HERE/buntdb.go" .
  [ -f go.mod ] || go mod init store
  go mod edit -go=1.27
  go get "github.com/tidwall/buntdb@${version[$CONFIGURATION]}"
  go build -buildvcs=false -o store
)

# The log starts empty, because 1.2.1 also continues a reopened one at the wrong offset.
setup() { : >db; }
workload() { "$program" workload; }
check() { "$program" check; }
