# shellcheck shell=bash disable=SC2034
# An upgraded file is whole, old or new.
options=(--faults power-loss)
cause='renamed before its data was synced'

build() { # VERSION
  mkdir -p package/DEBIAN
  printf 'Package: example\nVersion: %s\nArchitecture: all\nMaintainer: test <test@example.com>\nDescription: example\n' \
    "$1" >package/DEBIAN/control
  echo "version $1" >package/file
  dpkg-deb --root-owner-group --build package "$1.deb"
}

install_package() { dpkg --root "$PWD/root" --log /dev/null --force-not-root "$@" >&2; }

setup() {
  build 1
  build 2
  mkdir -p root/var/lib/dpkg
  install_package --install 1.deb
}

workload() {
  # A container's dpkg.cfg often forces unsafe-io.
  local -A option=([faulty]=--force-unsafe-io [correct]=--refuse-unsafe-io)
  install_package "${option[$CONFIGURATION]}" --install 2.deb
}

check() { grep --quiet --line-regexp 'version [12]' root/file; }
