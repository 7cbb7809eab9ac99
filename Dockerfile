# The image of a Hark node: the program and the libraries that it needs, without a shell.
#     docker build -t hark .
# docs/deploy.md says how to run it.
ARG RUST_IMAGE=rust:1.100-bookworm
FROM $RUST_IMAGE AS build
WORKDIR /source
COPY . .
RUN cargo build --profile dist --locked && deploy/image-root target/dist/hark /root-of-image

FROM scratch
COPY --from=build /root-of-image/system /
COPY --from=build --chown=7070:7070 /root-of-image/own /var/lib
# A numeric id, so that Kubernetes can verify that the user is not root.
USER 7070:7070
ENV HARK_DATA=/var/lib/hark HARK_HTTP=0.0.0.0:7070 HARK_KAFKA=0.0.0.0:9092 HARK_MQTT=0.0.0.0:1883
WORKDIR /var/lib/hark
VOLUME /var/lib/hark
EXPOSE 7070 9092 1883 7946 7946/udp
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s CMD ["hark", "ready"]
# On SIGTERM the node transfers its partition leaderships. Allow 30 seconds: --stop-timeout 30.
ENTRYPOINT ["hark"]
CMD ["serve"]
