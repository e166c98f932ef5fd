# docker build -t predis:0.2.0 .
# Of a program that is built already: deploy/rootfs.sh PROGRAM target/rootfs, then --build-arg ROOTFS=prebuilt.
ARG ROOTFS=build

FROM rust:1.95.0-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked && deploy/rootfs.sh target/release/predis /rootfs

FROM scratch AS prebuilt
COPY target/rootfs /rootfs

# checkov:skip=CKV_DOCKER_7:ROOTFS names a stage of this file
# hadolint ignore=DL3006
FROM ${ROOTFS} AS rootfs

FROM scratch
COPY --from=rootfs /rootfs/system /
COPY --from=rootfs --chown=65532:65532 /rootfs/owned /
USER 65532:65532
WORKDIR /data
# As in Redis's image, standalone mode accepts other containers without a password. Only published ports leave the host.
ENV PATH=/usr/bin PREDIS_DATA_DIR=/data PREDIS_PROTECTED_MODE=no NVIDIA_DRIVER_CAPABILITIES=compute,utility
EXPOSE 6379 6380 7379 9090
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["predis", "health"]
ENTRYPOINT ["predis"]
# `server` if PREDIS_* variables or the data directory describe a cluster node, and otherwise `standalone`.
CMD ["image-default"]
