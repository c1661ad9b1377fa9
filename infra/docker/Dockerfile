# Build from the repository's root: docker build -f infra/docker/Dockerfile -t ursula .
# That needs the Buildx plugin: the legacy builder sets no BUILDPLATFORM, and ignores Dockerfile.dockerignore.
# The image has the same user, paths and defaults as that of `make dist`.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
ENV GOTOOLCHAIN=auto
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
ARG VERSION
RUN GOARCH=$TARGETARCH make install DESTDIR=/rootfs PREFIX=/usr VERSION=$VERSION
RUN install -D -m 644 /etc/ssl/certs/ca-certificates.crt /rootfs/etc/ssl/certs/ca-certificates.crt \
    && install -D -m 644 LICENSE /rootfs/usr/share/doc/ursula/copyright \
    && install -d -m 1777 /rootfs/tmp \
    && install -d -m 700 -o 65532 -g 65532 /rootfs/var/lib/ursula

FROM scratch
COPY --from=build /rootfs /
USER 65532:65532
WORKDIR /var/lib/ursula
ENV PATH=/usr/bin URSULA_DATA=/var/lib/ursula URSULA_LISTEN=:4437
EXPOSE 4437
VOLUME /var/lib/ursula
ENTRYPOINT ["/usr/bin/ursula"]
CMD ["serve"]
