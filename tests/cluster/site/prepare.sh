#!/usr/bin/env bash
# Builds the Debian that machines.sh boots, with local apt and dnf repositories: prepare.sh FOLDER
set -euo pipefail

root=$1/debian.new
[[ ! -d $1/debian ]] || exit 0
rm -rf --one-file-system "$root"
mkdir -p "$1"
# shellcheck disable=SC2016
mmdebstrap --quiet --variant=apt --include=systemd,kmod,iproute2,dnf,rpm,createrepo-c,libnss-extrausers \
  --include=openssh-server,python3-apt \
  --customize-hook='mkdir "$1/srv/apt" && cd "$1/srv/apt" &&
    APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download nginx nginx-common' bookworm "$root"

systemctl --quiet --root "$root" disable ssh

# package NAME VERSION [DEPENDENCY [FIELD..]]
package() {
  install -D -m 644 /dev/stdin "$root/tmp/deb/DEBIAN/control" <<END
Package: $1
Version: $2
Architecture: all
Maintainer: Kraken
Description: test
Depends: ${3:-dpkg}
$(printf '%s\n' "${@:4}")
END
  dpkg-deb --build "$root/tmp/deb" "$root/srv/apt"
  printf '%s\n' "Name: $1" "Version: $2" 'Release: 1' 'Summary: test' 'License: none' 'BuildArch: noarch' \
    "${3:+Requires: ${3//[()]/}}" "${@:4}" %description %files >"$root/tmp/spec"
  chroot "$root" rpmbuild --quiet -bb --define '_rpmdir /srv/dnf' /tmp/spec
}

package probe-lib 1.0
package probe-lib 2.0
package probe-app 1.0 probe-lib
package probe-tool 1.0
package probe-new 1.0 'probe-lib (>= 2.0)'
package probe-client 1.0 probe-mailer
for name in a b c; do package probe-mailer-$name 1.0 '' 'Provides: probe-mailer' 'Conflicts: probe-mailer'; done
(cd "$root/srv/apt" && dpkg-scanpackages --multiversion . >Packages)
chroot "$root" createrepo_c --quiet /srv/dnf
echo 'deb [trusted=yes] file:/srv/apt ./' >"$root/etc/apt/sources.list"
mkdir -p "$root/etc/yum.repos.d" "$root/etc/rpm"
printf '[local]\nname=local\nbaseurl=file:///srv/dnf\ngpgcheck=0\n' >"$root/etc/yum.repos.d/local.repo"
echo '%_dbpath /var/lib/rpm' >"$root/etc/rpm/macros"
mv "$root" "$1/debian"
