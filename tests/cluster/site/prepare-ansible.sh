#!/usr/bin/env bash
# Builds a layer for the Debian of prepare.sh, with Ansible and two collections: prepare-ansible.sh FOLDER
set -euo pipefail

layer=$1/ansible.new
[[ ! -d $1/ansible ]] || exit 0
rm -rf "$layer"
python3 -m venv "$layer/pip"
packages=$layer/usr/local/lib/python3.11/dist-packages
pip=("$layer/pip/bin/pip" --quiet --disable-pip-version-check)
"${pip[@]}" install --target "$packages" --python-version 3.11 --only-binary :all: ansible-core==2.19.15
"${pip[@]}" download --no-deps --dest "$layer/pip" ansible==12.3.0
python3 -m zipfile --extract "$layer"/pip/ansible-*.whl "$layer/pip"
for collection in community/general ansible/posix; do
  mkdir -p "$packages/ansible_collections/${collection%/*}"
  mv "$layer/pip/ansible_collections/$collection" "$packages/ansible_collections/$collection"
done
sed '1s|.*|#!/usr/bin/python3|' "$packages/bin/ansible-playbook" | install -D /dev/stdin "$layer/usr/local/bin/ansible-playbook"
rm -r "$layer/pip"
mv "$layer" "$1/ansible"
