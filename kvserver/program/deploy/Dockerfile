# Minimal image with `kvserver` and `kv`:
#   docker build --file kvserver/program/deploy/Dockerfile --tag kvserver .

# Where the binaries come from: `built` compiles them from source; `released` copies them from the release archive that contains this file.
ARG PROGRAMS=built

FROM rust:1-slim-trixie AS built
WORKDIR /source
COPY . .
# The cache mounts persist between builds and are not part of the image. Cargo detects changes by modification time, which is unreliable
# if the cache was populated from another directory or version. To be safe, always rebuild the workspace (before Cargo 1.94: all crates), and
# allow only one build at a time.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target,sharing=locked \
    (cargo clean --profile dist --workspace || cargo clean --profile dist) \
    && cargo build --profile dist --locked --package raftlab-kvserver --package raftlab-kv \
    && mkdir /programs \
    && cp target/dist/kvserver target/dist/kv /programs/

FROM scratch AS released
COPY kvserver kv /programs/

FROM ${PROGRAMS} AS programs
WORKDIR /empty

# Contains the C library and an unprivileged user, but no shell.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=programs /programs/ /usr/local/bin/
# New volumes inherit the owner of this folder. 65532 is the user ID of `nonroot`.
COPY --from=programs --chown=65532:65532 --chmod=700 /empty /data
VOLUME /data
ENV KVSERVER_STORAGE_DATA=/data
EXPOSE 7001 8080
HEALTHCHECK --interval=5s --timeout=5s --start-period=10s CMD ["kvserver", "health"]
ENTRYPOINT ["kvserver"]
CMD ["run"]
