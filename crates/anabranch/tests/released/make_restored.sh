#!/bin/sh
# Writes the fixture of data format 4: sh make_restored.sh BINARY ARCHIVE PORT HTTP_PORT
#
# The directory is a backup. Its topic `orders` has one record from before each of two restores, and one from after them.
# The first restore is in a snapshot, the second only in the log.
# The topic `jobs` has the records 0 to 5. In each of the three runs, a group `run-N` reads the first and skips record 3.
set -eu
binary=$1 archive=$2 address=127.0.0.1:$3 http=127.0.0.1:$4 run=0
work=$(mktemp -d)
for signal in TERM TERM KILL; do
    "$binary" serve --data "$work/data" --listen "$address" --http "$http" --set wal.segment.bytes=1MiB &
    trap 'kill $!' EXIT
    sleep 3
    run=$((run + 1))
    if [ "$run" = 1 ]; then
        for topic in orders jobs; do
            "$binary" topic create "$topic" -p 1 -b "$address"
            "$binary" topic alter "$topic" --set retention.ms=-1 -b "$address"
        done
        seq 0 5 | "$binary" produce jobs -b "$address"
    fi
    "$binary" consume jobs --group "run-$run" --from start -n 1 -b "$address"
    "$binary" group skip "run-$run" jobs:0 3 -b "$address"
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
