#!/bin/sh
# Lua 5.1.5 and 5.4.4 (Debian 12, glibc 2.36): the same double, raised to the power of 2, gives different results.
#
# The exact square of 123456789 lies halfway between two doubles. In 5.4 it equals x * x. In 5.1, which Redis embeds,
# it is the other neighbour, so that x ^ 2 == x * x is false. Output seen:
#   5.1: 15241578750190522 false; 5.4: 15241578750190520 true
# Needs Debian 12's apt. Fails if the output changes.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get download -qq lua5.1=5.1.5-9 lua5.4=5.4.4-3+deb12u1 2>/dev/null
for package in *.deb; do dpkg-deb -x "$package" root; done

script='local x = 123456789.0 io.write(string.format("%.17g %s", x ^ 2, tostring(x ^ 2 == x * x)))'
seen="5.1: $(root/usr/bin/lua5.1 -e "$script"); 5.4: $(root/usr/bin/lua5.4 -e "$script")"
echo "$seen"
[ "$seen" = "5.1: 15241578750190522 false; 5.4: 15241578750190520 true" ]
