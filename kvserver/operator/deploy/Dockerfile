# Minimal image with `kv-operator`:
#   docker build --file kvserver/operator/deploy/Dockerfile --tag kv-operator .
FROM rust:1-slim-trixie AS built
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target,sharing=locked \
    (cargo clean --profile dist --workspace || cargo clean --profile dist) \
    && cargo build --profile dist --locked --package raftlab-operator \
    && cp target/dist/kv-operator /

FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=built /kv-operator /usr/local/bin/
ENTRYPOINT ["kv-operator"]
