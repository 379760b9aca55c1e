# The Highwater server. See docs/server/install.md.

# The tag is the channel in rust-toolchain.toml. That file is not copied, because rustup would download its components.
FROM rust:1.100.1-slim-bookworm AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY crates crates
# Cargo reads every member of the workspace, although it compiles none of these.
COPY testing testing
# `highwater explain` embeds the error pages.
COPY docs/reference docs/reference
# The commit that the REST API reports.
ARG HIGHWATER_COMMIT=unknown
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    cargo build --release --locked -p highwater

FROM debian:bookworm-slim
# `schema: full` needs a pg_dump that is as new as the source, so it comes from the PostgreSQL project's repository.
# Debian removes superseded versions from its archive, so pinned versions would break the build.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl postgresql-common tini tzdata \
    && /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y \
    && apt-get install -y --no-install-recommends postgresql-client-18 \
    && pg_dump --version \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 highwater \
    && useradd --uid 10001 --gid 10001 --no-log-init --create-home --shell /usr/sbin/nologin highwater \
    && install -d -m 700 -o highwater -g highwater /var/lib/highwater
COPY --from=build /src/target/release/highwater /usr/local/bin/highwater
COPY packaging/docker/highwater.toml /etc/highwater/highwater.toml
COPY packaging/docker /usr/share/highwater
COPY LICENSE /usr/share/doc/highwater/LICENSE

ENV HIGHWATER_CONFIG=/etc/highwater/highwater.toml
ENV HIGHWATER_DATA_DIR=/var/lib/highwater
USER 10001:10001
WORKDIR /home/highwater
VOLUME ["/var/lib/highwater"]
EXPOSE 8083 9092

# The start period allows for log recovery after a crash.
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m \
    CMD ["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:8083/highwater/v1/health/ready"]

# Process 1 ignores signals for which it has no handler. With tini, SIGTERM stops every command, not only the server.
ENTRYPOINT ["tini", "--", "/usr/share/highwater/entrypoint.sh"]
CMD ["server"]
