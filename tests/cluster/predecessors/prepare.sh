#!/usr/bin/env bash
# Installs the programs that these tests run beside Kraken: prepare.sh FOLDER TOOL..
set -euo pipefail
mkdir -p "$1" && cd "$1"

pip() { "$1/bin/pip" install --quiet --disable-pip-version-check --no-compile "${@:2}"; }

# Krake needs Python 3.10. Its own pin of PyYAML does not build.
krake() {
  micromamba create --quiet --yes --prefix "$PWD/krake" --channel conda-forge python=3.10 pip
  pip krake 'aiohttp<3.9' 'aiohttp-cors<0.8' 'yarl<1.9' marshmallow==3.19.0 marshmallow-enum==1.5.1 \
    marshmallow-oneofschema==3.0.1 marshmallow-union==0.1.15.post1 'webargs==6.*' 'lark-parser==0.11.*' \
    'kubernetes-asyncio==22.*' etcd3-py==0.1.6 'tosca-parser==2.6.*' 'keystoneauth1==4.*' \
    'python-magnumclient==3.*' 'pyOpenSSL<24' SQLAlchemy==1.4.46 'deepdiff==6.2.*' 'makefun==1.*' \
    'setuptools<70' 'python-dateutil<3' texttable influxdb-client
  pip krake --no-deps krake==1.0.1 krakectl==0.0.0
}

cloud() {
  python3 -m venv cloud
  pip cloud 'moto[ec2]==5.2.7' apache-libcloud==3.9.1 flask flask-cors cryptography pyyaml
}

im() {
  python3 -m venv im
  pip im IM==2.0.0
}

# It is only unpacked, so that no service starts.
influxdb() {
  apt-get download influxdb
  dpkg -x influxdb_*.deb influxdb
  rm influxdb_*.deb
}

for tool in "${@:2}"; do
  [[ ! -e $tool/installed ]] || continue
  rm -rf "$tool"
  "$tool"
  touch "$tool/installed"
done
