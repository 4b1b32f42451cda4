# The broker as a container image; build it from the root of the repository:
#
#   docker build -f deploy/docker/Dockerfile -t anabranch .
#   docker run -p 9092:9092 -v anabranch:/var/lib/anabranch anabranch
#
# Settings come from the environment: ANABRANCH_* (anabranch config list), and the KAFKA_* variables of Kafka's images.

FROM rust:1.100-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make musl-tools && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# For `anabranch version`: the build context has no .git.
ARG SOURCE_COMMIT
RUN target="$(uname -m)-unknown-linux-musl" \
 && rustup target add "$target" \
 && CC="musl-gcc" cargo build --locked --profile dist --target "$target" -p anabranch \
 && strip -o /anabranch "target/$target/dist/anabranch" \
 && deploy/notices > /THIRD-PARTY-NOTICES

# Not an empty image: what drives containers of Kafka in tests needs a shell in them.
FROM debian:trixie-slim
LABEL org.opencontainers.image.title="Anabranch" \
      org.opencontainers.image.description="A Kafka-compatible broker that splits a partition's backlog among consumers, by key" \
      org.opencontainers.image.licenses="Apache-2.0"
# The directories after the first are where other Kafka images keep data: a new volume mounted there inherits the owner.
# Testcontainers edits the scripts in the last one.
RUN useradd --system --uid 1000 --user-group --home-dir /var/lib/anabranch --no-create-home anabranch \
 && install -d -o anabranch -g anabranch -m 0750 /var/lib/anabranch \
 && install -d -o anabranch -g anabranch /var/lib/kafka /var/lib/kafka/data /bitnami /bitnami/kafka /bitnami/kafka/data \
      /tmp/kafka-logs /tmp/kraft-combined-logs /etc/confluent/docker
COPY --from=build /anabranch /usr/bin/anabranch
# Where Kafka's images have theirs.
COPY --chmod=0755 deploy/docker/run /etc/kafka/docker/run
COPY --chmod=0755 --chown=1000:1000 deploy/docker/confluent /etc/confluent/docker
COPY --chmod=0755 deploy/docker/bin /usr/local/bin
COPY LICENSE /usr/share/doc/anabranch/copyright
COPY --from=build /THIRD-PARTY-NOTICES /usr/share/doc/anabranch/THIRD-PARTY-NOTICES
# By number, so that Kubernetes can see that it is not root.
USER 1000:1000
# The default of `data`. ANABRANCH_DATA would overrule KAFKA_LOG_DIRS.
ENV ANABRANCH_IMAGE_DATA=/var/lib/anabranch
VOLUME /var/lib/anabranch
EXPOSE 9092 9099
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=4s --start-period=60s CMD ["anabranch", "health"]
CMD ["/etc/kafka/docker/run"]
