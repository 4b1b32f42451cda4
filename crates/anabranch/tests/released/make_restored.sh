#!/bin/sh
# Writes the fixture of a restored directory: sh make_restored.sh BINARY ARCHIVE PORT
#
# The directory is a backup. Its topic `orders` has one record from before each of two restores, and one from after them.
# The first restore is in a snapshot, the second only in the log.
set -eu
binary=$1 archive=$2 address=127.0.0.1:$3
work=$(mktemp -d)
for signal in TERM TERM KILL; do
    "$binary" serve --data "$work/data" --listen "$address" --http none --set wal.segment.bytes=1MiB &
    trap 'kill $!' EXIT
    sleep 3
    [ -e "$work/old" ] || "$binary" topic create orders -p 1 -b "$address"
    "$binary" topic alter orders --set retention.ms=-1 -b "$address"
    echo record | "$binary" produce orders --idempotent -b "$address"
    trap - EXIT
    kill -s "$signal" $!
    wait $! || true
    rm -rf "$work/old"
    mv "$work/data" "$work/old"
    "$binary" backup "$work/old" "$work/data"
done
echo '{"restores": 2}' >"$work/expected.json"
tar -czf "$archive" --owner=0 --group=0 --numeric-owner -C "$work" data expected.json
rm -r "$work"
