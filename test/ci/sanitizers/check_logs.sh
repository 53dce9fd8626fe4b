#!/bin/sh
# Fails when a sanitizer has written a report into the directory $1, and prints the beginning of each.
#
# Criterion hides its workers' output and exits with 0 after a leak, so the sanitizers write to files.
found=0
for log in "$1"/*; do
    [ -s "$log" ] || continue
    found=1
    echo "== $log"
    head -60 "$log"
done
exit $found
