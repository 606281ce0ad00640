# Builds the images with a container engine:
#   docker build --target kvorum -t kvorum:0.8.0 .
#   docker build --target kvorum-operator -t kvorum-operator:0.8.0 .
#   docker build --target etcd -t etcd:3.7.5-kvorum.0.8.0 .
# `make images` builds the same without one.

# The glibc of older Debian releases copies slowly on AMD Zen 3 and 4.
FROM rust:1.95-trixie AS build
WORKDIR /src
COPY . .
# .cargo/config.toml makes the programs static.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/target \
    host="$(rustc -vV | sed -n 's/^host: //p')" && \
    CARGO_TARGET_DIR=/target cargo build --release --locked --bins --target "$host" && \
    manifests/images/layout.sh server "/target/$host/release" /server && \
    manifests/images/layout.sh operator "/target/$host/release" /operator && \
    chown 65532:65532 /server/var/lib/kvorum /server/home/nonroot /operator/home/nonroot

FROM scratch AS kvorum
LABEL org.opencontainers.image.title="Kvorum server and ctl" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/bin
COPY --from=build /server /
USER 65532:65532
WORKDIR /var/lib/kvorum
EXPOSE 2379 2380 2381
CMD ["/usr/local/bin/kvorum"]

# Has the settings of etcd's image.
FROM scratch AS etcd
LABEL org.opencontainers.image.title="Kvorum in place of etcd" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
COPY --from=build /server /
USER 0
WORKDIR /var/lib/etcd/
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM scratch AS kvorum-operator
LABEL org.opencontainers.image.title="Kvorum operator" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/bin
COPY --from=build /operator /
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/usr/local/bin/kvorum-operator"]
CMD ["run"]
