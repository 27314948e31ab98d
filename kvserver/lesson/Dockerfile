# Image for lessons, with `kv` and `kvserver-lesson`, a server that loses data on purpose:
#   docker build --file kvserver/lesson/Dockerfile --tag kvserver-lesson .
FROM rust:1-slim-trixie AS built
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target,sharing=locked \
    (cargo clean --profile dist --workspace || cargo clean --profile dist) \
    && cargo build --profile dist --locked --package raftlab-lesson --package raftlab-kv \
    && mkdir /programs /data \
    && cp target/dist/kvserver-lesson target/dist/kv /programs/

FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=built /programs/ /usr/local/bin/
COPY --from=built --chown=65532:65532 /data /data
VOLUME /data
ENV KVSERVER_STORAGE_DATA=/data
EXPOSE 7001 8080
ENTRYPOINT ["kvserver-lesson"]
CMD ["run"]
