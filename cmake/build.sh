#!/bin/sh
# Installs what the build needs, and builds the optimised server as build/release/basalt-server.
# run.sh, run_ha.sh, run_cluster.sh and package.sh call this.
set -eu
cd "$(dirname "$0")/.."
. cmake/step.sh

cmake/setup.sh build
step "configuring the build" cmake --preset release
step "compiling the server" env NINJA_STATUS='[%f/%t] ' cmake --build build/release --target shards_server_tools
step "optimising and linking the server, which can take more than a minute" cmake --build build/release --target basalt-server -- --quiet
