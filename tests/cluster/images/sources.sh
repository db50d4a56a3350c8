# shellcheck shell=bash
# Makes sources of images, and compares an image with an unpacked source.

# Fills the folder $1 with every kind of file and metadata.
fill() (
  mkdir -p "$1" && cd "$1" || exit
  long=$(printf 'long%.0s' {1..40})
  mkdir -p usr/lib "$long" sticky
  for name in key ping setuid "$long/$long" $'new\nline' $'latin\xe9'; do echo "$name" >"$name"; done
  chown 3000000:4000000000 key
  chown 1:2 setuid && chmod 6751 setuid && chmod 1777 sticky
  setcap cap_dac_override,cap_fowner+ep ping
  setfattr -n user.binary -v 0x000aff0a3d "$long/$long" usr
  setfattr -n user.empty key
  ln ping ping2 && ln "$long/$long" hard
  ln -s usr/lib lib && ln -s "/$long//./x/" far && chown -h 7:8 far
  mknod char c 240 70000 && mknod block b 259 1 && mkfifo fifo
  truncate -s 1M hole sparse
  for block in $(seq 1 3 200); do
    echo "$block" | dd of=sparse bs=4096 seek="$block" conv=notrunc status=none
  done
  truncate -s 1M "$long/tail" && echo end >>"$long/tail"
  find . -exec touch -h -d @1000000000 {} +
  touch -d @4000000000 key
)

# One archive that has a folder in each format, with user names that mean others on this host.
make_tar() {
  fill all/gnu && tar -C all -S --format=gnu -cf all.tar gnu
  for version in 0.0 0.1 1.0; do
    fill "all/$version"
    tar -C all -S --sparse-version="$version" --xattrs --acls -cf part.tar "$version"
    tar -Af all.tar part.tar
  done
  for format in v7 ustar oldgnu; do
    echo "$format" | tee all/{"$format",twice,.wh.gnu,manifest.json,index.json} >/dev/null
    tar -C all --format="$format" --owner daemon:990 --group daemon:991 -cf part.tar \
      "$format" twice .wh.gnu manifest.json index.json
    tar -Af all.tar part.tar
  done
  mkdir by-tar && tar -C by-tar --numeric-owner --xattrs --xattrs-include='*' -xpf all.tar
  gzip -k all.tar
}

# A layout, and a folder with the same layers as `docker save` stores them.
make_layers() {
  fill lower && mkdir -p lower/opt/old upper/{lib,opt,fifo} docker
  # umoci ignores empty attributes; tar and Kraken keep them.
  setfattr -x user.empty lower/key
  tar -C lower -S --xattrs -cf docker/1.tar .
  echo new | tee upper/{lib/x,opt/new,sticky,hard,key,key2} >/dev/null
  touch upper/{.wh.ping,opt/.wh..wh..opq} && ln -f upper/key upper/key2
  tar -C upper -cf docker/2.tar lib/x opt/new opt/.wh..wh..opq .wh.ping sticky hard fifo key key2
  # This leaves a hard link to a file of the lower layer.
  tar --delete -f docker/2.tar key
  umoci init --layout oci && umoci new --image oci:t
  for layer in 1 2; do umoci raw add-layer --image oci:t "docker/$layer.tar"; done
  umoci unpack --image oci:t by-umoci
  config=$(basename "$(blob .config)").json
  cp "oci/$(blob .config)" "docker/$config"
  echo "[{\"Config\": \"$config\", \"Layers\": [\"1.tar\", \"2.tar\"]}]" >docker/manifest.json
  tar -C docker -cf docker.tar .
}

manifest() { jq -r '"blobs/" + .manifests[0].digest' oci/index.json | tr : /; }
blob() { jq -r "\"blobs/\" + $1.digest" "oci/$(manifest)" | tr : /; }

# Nothing boots here, so the kernel is a placeholder.
add() {
  mkdir -p kernel/boot kernel/lib/modules/1/kernel && echo >kernel/boot/vmlinuz-1
  SOURCE_DATE_EPOCH=1 kraken image add "$@" --kernel kernel
}

describe() (
  cd "$1" || exit
  find . -mindepth 1 -print0 | sort -z | xargs -0 stat -c '%N %F %a %u:%g %h %t,%T %Y'
  find . -mindepth 1 -print0 | sort -z | xargs -0 getfattr -hd -m - -e hex
  find . -type f -print0 | sort -z | xargs -0 cksum
)

# Compares the image $1, as the member stores it, with the folder $2.
compare() {
  digest=$(kraken get image "$1-1" -o json | jq -r 'first(.. | .root?.sha256? // empty)')
  unsquashfs -q -n -d "image-$1" "m1/data/blobs/$digest"
  describe "$2" >expected
  describe "image-$1" | diff -a expected -
}
