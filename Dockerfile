# docker build -t predis:0.2.2 .
# To make the binary report its commit, add --build-arg SOURCE_COMMIT=$(git rev-parse HEAD).
# To pack an existing binary instead: deploy/rootfs.sh PROGRAM target/rootfs, then add --build-arg ROOTFS=prebuilt.
#
# Without BuildKit, Docker runs every stage, even an unused one. So the two sources of the root file system are ONBUILD
# instructions, which run only in the stage `rootfs`, and a prebuilt binary does not pull the Rust image.
ARG ROOTFS
ARG RUST_IMAGE=rust:1.100.1-bookworm
ARG NO_TOOLCHAIN=${ROOTFS:+scratch}

# checkov:skip=CKV_DOCKER_7:the arguments name a tagged image and the stages of this file
# hadolint ignore=DL3006
FROM ${NO_TOOLCHAIN:-$RUST_IMAGE} AS source
ONBUILD WORKDIR /src
ONBUILD COPY . .
ONBUILD ARG SOURCE_COMMIT
ONBUILD RUN cargo build --profile dist --locked && deploy/rootfs.sh target/dist/predis /rootfs

FROM scratch AS prebuilt
ONBUILD COPY target/rootfs /rootfs

# hadolint ignore=DL3006
FROM ${ROOTFS:-source} AS rootfs

FROM scratch
COPY --from=rootfs /rootfs/system /
COPY --from=rootfs --chown=65532:65532 /rootfs/owned /
# The entry point gives up root for the owner of the volume, or for PREDIS_IMAGE_USER if the volume is root's.
# checkov:skip=CKV_DOCKER_3:a volume that Redis's image has written belongs to another user than ours
WORKDIR /data
# As in Redis's image, standalone mode accepts other containers without a password. Only published ports leave the host.
ENV PATH=/usr/bin PREDIS_DATA_DIR=/data PREDIS_IMAGE_USER=65532 PREDIS_PROTECTED_MODE=no \
    NVIDIA_DRIVER_CAPABILITIES=compute,utility
EXPOSE 6379 6380 7379 9090
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["predis", "health"]
ENTRYPOINT ["predis"]
# `server` if PREDIS_* variables or the data directory describe a cluster node, and otherwise `standalone`.
CMD ["image-default"]
