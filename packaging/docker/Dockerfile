# An image that stands in for apache/kafka, with the static build and without the simulator. From the root of the
# repository:
#   docker build -f packaging/docker/Dockerfile -t gregor .
# As in Kafka's images, KAFKA_* variables set the configuration and CLUSTER_ID sets the cluster id.
FROM rust:1.100-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc make libc6-dev binutils
WORKDIR /source
COPY . .
# The image has no symbol file, so the binary keeps its function names for backtraces.
RUN make static && strip --strip-debug -o /usr/bin/gregor target/*-linux-gnu/release/gregor

# Kafka's image has the same base, so start scripts and health checks find bash, nc and wget.
# The base also has the public CAs, which tiered storage needs.
# tests/interop/test_image.py carries out the instructions of this stage.
FROM alpine:3
RUN apk add --no-cache bash
COPY --from=build /usr/bin/gregor /usr/bin/gregor
COPY packaging/docker/scripts/ /etc/kafka/docker/
RUN /etc/kafka/docker/install
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/kafka/bin
ENV KAFKA_HOME=/opt/kafka
# Without a host, it accepts IPv4 and IPv6.
ENV KAFKA_GREGOR_HTTP_LISTENER=:9644
USER 1000:1000
VOLUME /var/lib/kafka/data
EXPOSE 9092 9644
HEALTHCHECK --interval=5s --timeout=5s --start-period=10s CMD ["/etc/kafka/docker/healthcheck"]
# There is no entry point, because Testcontainers and Compose files replace the command with a shell's.
CMD ["/etc/kafka/docker/run"]
