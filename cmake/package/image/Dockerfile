# From the repository root, with docker (BuildKit), podman or buildah; see docs/guides/INSTALLING.md:
#
#     docker build -f cmake/package/image/Dockerfile -t basalt .
#
# With `--build-context packages=DIRECTORY`, the .deb files there are installed and nothing is compiled. They must have been
# built for the Debian release of BASE.
ARG BASE=debian:13-slim
# The same Debian release as BASE, with GCC 16 on PATH. CMake 4.4 comes from that release's backports.
ARG BUILDER=gcc:16-trixie

FROM $BUILDER AS build
RUN . /etc/os-release && \
    apt-get update && \
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1) && \
    echo "deb $mirror $VERSION_CODENAME-backports main" >/etc/apt/sources.list.d/backports.list && \
    apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends cmake/$VERSION_CODENAME-backports
COPY . /src
RUN /src/cmake/package.sh

FROM scratch AS packages
COPY --from=build /src/build/release/*.deb /

FROM $BASE
# The user ID, its second name and the links are those of the official Redis image. Any user may write to a new volume.
RUN --mount=type=bind,from=packages,target=/packages \
    for name in basalt redis; do \
        groupadd --system --non-unique --gid 999 $name && \
        useradd --system --non-unique --uid 999 --gid 999 --home-dir /data $name || exit; \
    done && \
    install -d -o basalt -g basalt -m 1777 /data && \
    apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        /packages/basalt_*.deb /packages/basalt-redis-compat_*.deb redis-tools && \
    apt-get clean && rm -r /var/lib/apt/lists/* && \
    ln -s /usr/bin/redis-* /usr/local/bin/
COPY cmake/package/image/docker-entrypoint.sh /usr/local/bin/

# Other containers can connect without a password, unless the configuration turns protected-mode on.
# A build option instead would give the image another program than the tested packages.
# An option that the entrypoint adds would be missing under `sh -c` or a Kubernetes `command`.
ENV BASALT_PROTECTED_MODE=no
WORKDIR /data
VOLUME /data
EXPOSE 6379
HEALTHCHECK --interval=10s --timeout=5s CMD ["redis-cli", "ping"]
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["basalt-server"]
