#!/bin/sh
# Creates a trial network: found.sh NETWORK_FOLDER NODES_FOLDER NODE… ; the last node is the producer.
# Makes an administrator's and a producer's key without passphrase and the genesis, once; then gives every node
# the genesis, the last one the producer's key, and the folder `witness` the administrator's key and the first node's
# token. Every node also gets a trial certificate, and accepts one token that signs with the producer's key. The folder
# `witness` keeps that token. The folder `faces` gets a submitter's key of its own and the last node's API token.
# Running it again changes nothing.
set -eu

network="$1" nodes="$2"
shift 2

if [ ! -f "$network/genesis.json" ]; then
  # A crash half way leaves no genesis, so the keys are made again.
  rm -rf "$network/keys"
  facechain key new admin --no-passphrase --data-dir "$network"
  facechain key new producer --no-passphrase --data-dir "$network"
  facechain key new faces --no-passphrase --data-dir "$network"
  facechain network init --name trial --preset test --data-dir "$network" \
    --admin admin --producer producer --submitter producer --submitter faces --out "$network/genesis.json"
fi
if [ ! -f "$network/certificate/chain.pem" ]; then
  rm -rf "$network/certificate"
  facechain certificate new 'facechain trial network' --days 3650 --data-dir "$network"
fi
if [ ! -s "$network/signing-token" ]; then
  rm -f "$network/tokens/trial.json"
  (umask 077 && facechain node token new trial --key producer --data-dir "$network" >"$network/signing-token")
fi

for folder in "$@" witness faces; do
  install -d -m 0700 "$nodes/$folder" "$nodes/$folder/keys"
  install -m 0644 "$network/genesis.json" "$nodes/$folder/genesis.json"
done
for node in "$@"; do
  last="$node"
  install -d -m 0700 "$nodes/$node/tokens" "$nodes/$node/certificate"
  install -m 0600 "$network/tokens/trial.json" "$nodes/$node/tokens/trial.json"
  if [ ! -f "$nodes/$node/certificate/chain.pem" ]; then
    for file in key.pem root.pem chain.pem; do
      install -m 0600 "$network/certificate/$file" "$nodes/$node/certificate/$file"
    done
  fi
done
install -m 0600 "$network/signing-token" "$nodes/witness/signing-token"
install -m 0600 "$network/keys/producer.pem" "$nodes/$last/keys/producer.pem"
install -m 0600 "$network/keys/admin.pem" "$nodes/witness/keys/admin.pem"
faces_key="$network/keys/faces.pem"
[ -f "$faces_key" ] || faces_key="$network/keys/producer.pem" # a network of release 0.5.0 has no other submitter
install -m 0600 "$faces_key" "$nodes/faces/keys/faces.pem"
for node in "$1" "$last"; do
  if [ ! -f "$nodes/$node/api-token" ]; then
    (umask 077 && od -An -tx1 -N32 /dev/urandom | tr -d ' \n' >"$nodes/$node/api-token")
  fi
done
install -m 0600 "$nodes/$last/api-token" "$nodes/faces/api-token"
install -m 0600 "$nodes/$1/api-token" "$nodes/witness/api-token"

if [ "$(id -u)" -eq 0 ]; then
  chown -R 10001:10001 "$nodes"
fi
echo "found.sh: $# nodes share the network of $network/genesis.json"
echo "found.sh: the token for POST /v1/marked-images is $(cat "$network/signing-token")"
