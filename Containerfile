# A non-root image with only the broker and its C libraries. See docs/operating/containers.md.
ARG BUILDER=rust:1-bookworm

FROM $BUILDER AS build
COPY . /source
WORKDIR /source
RUN cargo build --locked --release --package broker && ci/packages/container/files target/release/plimsoll /files

# `--build-context files=DIRECTORY` replaces this stage, to use a binary that is already built.
FROM scratch AS files
COPY --from=build /files /

FROM scratch
COPY --from=files /root /
# The ids are those of the apache/kafka image. Group 0 may write too, for platforms that assign other user ids.
COPY --from=files --chown=1000:0 --chmod=775 /empty /var/lib/kafka/data
COPY --from=files --chown=1000:0 --chmod=775 /empty /tmp
USER 1000:1000
ENV PATH=/usr/bin PLIMSOLL_DEFAULT_METRICS_LISTENER=0.0.0.0:9404
VOLUME /var/lib/kafka/data
EXPOSE 9092 9404
CMD ["plimsoll", "container"]
