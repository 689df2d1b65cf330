#!/usr/bin/env bash
# Runs bucketsd under the name of this file. In other packages bucketsctl and bucketsbench are links, which a wheel cannot hold.
script="$(readlink -f "$0")"
exec -a "${script##*/}" "${script%/*}/bucketsd" "$@"
