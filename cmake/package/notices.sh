#!/bin/sh
# Prints Basalt's licence, and then the notices of the Debian packages that own the files named on standard input.
# Fails if a file has no package or a package has no notice.
set -eu

# dpkg may know a library under /lib or under /usr/lib. One query for all files is much faster than one for each.
files=$(xargs readlink -e)
owners=$(dpkg-query --search $files $(echo "$files" | sed -n 's,^/usr,,p') 2>/dev/null | grep -v '^diversion ' || true)
for file in $files; do
    case "$owners " in
    *": $file"[[:space:]]* | *": ${file#/usr}"[[:space:]]*) ;;
    *) echo "notices: $file is not from a Debian package, so its licence is unknown" >&2; exit 1 ;;
    esac
done
packages=$(dpkg-query --show --showformat '${Package} ${source:Package}=${source:Version}\n' $(echo "$owners" | sed 's/: .*//' | sort -u))

cat "$(dirname "$0")/../../LICENSE"
printf '\nThis build contains code from the following Debian packages. To get the source\n'
printf 'of one, run `apt-get source NAME=VERSION` with the value of its Debian-Source.\n'
echo "$packages" | while read -r package source; do
    printf '\n%s\nPackage: %s\nDebian-Source: %s\n\n' ======================================== "$package" "$source"
    cat "/usr/share/doc/$package/copyright"
done
