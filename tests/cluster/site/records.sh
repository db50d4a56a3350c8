# shellcheck shell=bash
# Scenarios of fleet.sh with failed removals, crashes, and the files that downloads replace.

# from NAME: the settings that fetch a served file.
from() { echo "url: '$SERVED/$1', sha256: '$(checksum "www/$1")'"; }
rolls_back() { kraken rollback "$1" --all && converged n1; }
# listing DIRECTORY: all that an undo must give back.
listing() {
  find "$1" -printf '%p %y %m %l\n' | sort
  find "$1" -type f -printf '%p %T@ ' -exec cksum {} \; | sort
}
begin_downloads() {
  kraken label n1 role=web
  mkdir -p www
  serve 127.0.0.1 www
}

failed_removals() {
  local before way
  begin_downloads
  mkdir -p etc empty/directory
  tar cf www/1.tar -C empty directory
  mount -t tmpfs none etc
  trap 'umount -l etc' EXIT
  for way in rollback delete move archive; do
    before=$(revision)
    if [[ $way = archive ]]; then
      settles "downloads: {d: {path: $PWD/etc/grant, $(from 1.tar), unpack: true}}"
    else
      settles "files: {f: {path: $PWD/etc/grant, content: bad}}"
    fi
    mount -o remount,ro etc
    case $way in
      delete) kraken delete profile edits --yes ;;
      move) declares "files: {f: {path: $PWD/moved, content: bad}}" ;;
      *) kraken rollback "$before" --all ;;
    esac
    soon says 'Read-only file system' kraken why n1
    not kraken wait n1 --timeout 1s
    mount -o remount,rw etc
    kraken retry n1
    converged n1
    [[ ! -e etc/grant ]]
  done
}

unreadable_records() {
  local record=n1/data/modules/file/records/f.json
  kraken label n1 role=web
  mkdir "$record"
  declares "files: {f: {path: $PWD/grant, content: bad}}"
  soon says 'f.json' kraken why n1
  [[ ! -e grant ]]
  rmdir "$record"
  kraken retry n1
  converged n1
  kraken freeze n1
  kraken delete profile edits --yes
  soon says Frozen kraken get nodes n1
  cp "$record" whole
  echo '{' >"$record"
  kraken thaw n1
  soon says 'is damaged' kraken why n1
  mv whole "$record"
  kraken retry n1
  converged n1
  [[ ! -e grant ]]
}

saved_download() {
  local before first
  begin_downloads
  echo one >www/1
  echo two >www/2
  mkdir bin
  echo mine >bin/tool
  chmod 750 bin/tool
  listing bin >original
  before=$(revision)
  settles "downloads: {tool: {path: $PWD/bin/tool, $(from 1), mode: '0755'}, new: {path: $PWD/bin/new, $(from 1)}}"
  first=$(revision)
  settles "downloads: {tool: {path: $PWD/bin/tool, $(from 2), mode: '0755'}, new: {path: $PWD/bin/new, $(from 2)}}"
  rolls_back "$first"
  [[ $(<bin/tool) = one ]]
  says 'sha256 is' kraken rollback "$before" --all --plan
  rolls_back "$before"
  listing bin | diff original -

  before=$(revision)
  settles "downloads: {tool: {path: $PWD/bin/tool, state: ABSENT}}"
  [[ ! -e bin/tool ]]
  rolls_back "$before"
  listing bin | diff original -

  echo lost >bin/other
  before=$(revision)
  settles "downloads: {other: {path: $PWD/bin/other, $(from 1), save: false}}"
  rolls_back "$before"
  [[ $(<bin/other) = one ]]
  soon says 'is not restored, because no copy' kraken events n1

  local fetched
  fetched="path: $PWD/sample, $(from 1)"
  mkdir conformance
  samples d "$fetched, mode: '0600'" "$fetched, mode: '0755'" "stat -c '%a %s' $PWD/sample" >conformance/test.yaml
  kraken module test --type downloads conformance
}

saved_archive() {
  local before first
  begin_downloads
  mkdir -p app v1/lib v2/lib
  echo same | tee app/same v1/same >v2/same
  touch -r v1/same app/same
  echo mine | tee app/conf app/late >app/unrelated
  ln -s conf app/link
  echo 1 | tee v1/conf v1/link v1/lib/old >v1/$'\xff'
  echo 2 | tee v2/conf v2/late >v2/lib/new
  tar cf www/1.tar -C v1 .
  tar cf www/2.tar -C v2 .
  listing app >original
  unpacks() { declares "downloads: {app: {path: $PWD/app, $(from "$1"), unpack: true, ${2:-}}}" && converged n1; }

  before=$(revision)
  declares "downloads: {app: {path: $PWD/app, url: '$SERVED/typo', sha256: '$(checksum www/1.tar)', unpack: true}}"
  soon says 404 kraken why n1
  kraken rollback "$before" --all --plan
  rolls_back "$before"

  unpacks 1.tar
  first=$(revision)
  unpacks 2.tar
  rolls_back "$first"
  [[ $(<app/late) = mine && $(<app/conf) = 1 && ! -e app/lib/new ]]
  rolls_back "$before"
  listing app | diff original -

  unpacks 1.tar
  settles "downloads: {app: {path: $PWD/app, state: ABSENT}}"
  [[ ! -e app/conf ]]
  rolls_back "$before"
  listing app | diff original -

  # A second original at one path does not cost the first.
  unpacks 1.tar
  settles "downloads: {app: {path: $PWD/app, state: ABSENT}}"
  echo second >app/conf
  unpacks 1.tar
  says mine cat n1/data/modules/downloads/*.earlier/1/conf
  rolls_back "$before"
  [[ $(<app/conf) = second ]]

  unpacks 2.tar 'save: false'
  rolls_back "$before"
  [[ $(<app/conf) = 2 ]]
  soon says 'is not restored, because no copy' kraken events n1
}

archive_formats() {
  begin_downloads
  mkdir -p v/spool
  chmod 1777 v/spool
  truncate -s 8M v/image
  echo middle >>v/image
  truncate -s 16M v/image
  tar cf www/1.tar -C v --sparse --format=posix image spool
  python3 -c 'import zipfile
with zipfile.ZipFile("www/2.zip", "w") as all:
    for name, system, mode, content in [("d\\gr\u00fc\u00df", 0, 0, "text"), ("run", 3, 0o100755, "x"), ("link", 3, 0o120777, "run")]:
        entry = zipfile.ZipInfo(name, (2020, 1, 2, 3, 4, 6))
        entry.create_system, entry.external_attr = system, mode << 16 | 0x20
        all.writestr(entry, content, zipfile.ZIP_DEFLATED)'
  settles "downloads: {a: {path: $PWD/a, $(from 1.tar), unpack: true}, b: {path: $PWD/b, $(from 2.zip), unpack: true}}"
  cmp v/image a/image
  [[ $(stat -c %a a/spool) = 1777 && $(stat -c %b a/image) -lt 8192 ]]
  says '644 1577934246' stat -c '%a %Y' b/d/$'gr\xc3\xbc\xc3\x9f'
  [[ -x b/run && $(readlink b/link) = run ]]
}

# Returns as soon as the first file is unpacked.
long_unpacking() {
  begin_downloads
  mkdir -p tool v/lib
  echo mine >tool/conf
  echo theirs >v/conf
  ln -s conf v/current
  (cd v/lib && seq 1000 9999 | xargs touch)
  tar cf www/1.tar -C v --sort=name .
  listing tool >original
  revision >before
  declares "downloads: {tool: {path: $PWD/tool, $(from 1.tar), unpack: true}}"
  until [[ -e tool/lib/1000 ]] || ((SECONDS > 90)); do sleep 0.01; done
}

rollback_of_unpacking() { kraken rollback "$(<before)" --all; }

after_killed_unpacking() {
  soon test ! -e tool/lib
  converged n1
  [[ -z $(find . -path '*/modules/downloads/*/download') ]]
  listing tool | diff original -
}
