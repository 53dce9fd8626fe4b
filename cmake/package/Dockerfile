# From the repository root:
#
#     docker build -f cmake/package/Dockerfile -t basalt .
#     docker run -p 6379:6379 -v basalt:/data basalt --requirepass PASSWORD
#
# Docker's default seccomp profile denies io_uring, so the server uses epoll and logs that. To use io_uring, pass a
# profile that also allows io_uring_setup, io_uring_enter and io_uring_register; see docs/guides/OPERATIONS.md.
#
# This file has not been built with Docker yet. The package that it installs is tested on Debian 13.
FROM debian:13-slim AS build
COPY . /src
RUN /src/cmake/package.sh

FROM debian:13-slim
COPY --from=build /src/build/release/basalt_*.deb /tmp/
RUN groupadd --system --gid 999 basalt && useradd --system --uid 999 --gid basalt --home-dir /data basalt && \
    install -d -o basalt -g basalt /data && \
    apt-get update && apt-get install -y --no-install-recommends /tmp/basalt_*.deb && \
    rm -rf /tmp/basalt_*.deb /var/lib/apt/lists/*
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379
ENTRYPOINT ["basalt-server"]
