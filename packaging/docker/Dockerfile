# An image that contains only the static build, without the simulator. From the root of the repository:
#   docker build -f packaging/docker/Dockerfile -t gregor .
# As in Kafka's images, KAFKA_* variables set the configuration and CLUSTER_ID sets the cluster id.
FROM rust:1-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc make libc6-dev binutils
WORKDIR /source
COPY . .
# The image has no symbol file, so the binary keeps its function names for backtraces.
RUN make static && strip --strip-debug -o /usr/bin/gregor target/*-linux-gnu/release/gregor
# Kafka's scripts at their usual path, and data directories that the image's user can write.
RUN gregor install-tools /image/opt/kafka/bin && install -Dm755 /usr/bin/gregor /image/usr/bin/gregor \
 && install -d /image/etc /image/tmp /image/var/lib/gregor \
 && echo 'appuser:x:1000:1000::/:' >/image/etc/passwd && chown -R 1000:1000 /image/tmp /image/var/lib/gregor

FROM scratch
COPY --from=build /image/ /
ENV PATH=/usr/bin:/opt/kafka/bin KAFKA_GREGOR_HTTP_LISTENER=0.0.0.0:9644
USER 1000:1000
VOLUME /var/lib/gregor
EXPOSE 9092 9644
HEALTHCHECK --interval=5s --timeout=5s --start-period=10s CMD ["gregor", "topic", "list"]
ENTRYPOINT ["gregor"]
CMD ["server", "--container"]
