# The Debian package; https://nfpm.goreleaser.com describes the format. debian.go has the variables.
name: ursula
arch: ${ARCH}
version: ${VERSION}
section: net
maintainer: The Ursula authors <ursula@localhost>
description: |
  server for durable streams
  A stream is an append-only sequence of bytes or JSON messages with its own URL.
  Clients create, append, read from any offset, and follow new data over plain HTTP.
license: Apache-2.0
depends:
  - passwd
recommends:
  - ca-certificates
contents:
  - src: ${PROGRAM}
    dst: /usr/bin/ursula
    expand: true
    file_info: {mode: 0755}
  - src: ursula.service
    dst: /usr/lib/systemd/system/ursula.service
    file_info: {mode: 0644}
  - src: needrestart.conf
    dst: /etc/needrestart/conf.d/ursula.conf
    type: config
    file_info: {mode: 0644}
  - src: ursula.env
    dst: /usr/share/doc/ursula/examples/ursula.env
    file_info: {mode: 0644}
  - src: ${LICENSES}
    dst: /usr/share/doc/ursula/copyright
    expand: true
    file_info: {mode: 0644}
  - src: ../../CHANGELOG.md
    dst: /usr/share/doc/ursula/CHANGELOG.md
    file_info: {mode: 0644}
  - src: ../../docs/operate/upgrading.md
    dst: /usr/share/doc/ursula/docs/operate/upgrading.md
    file_info: {mode: 0644}
  - dst: /etc/ursula
    type: dir
    file_info: {mode: 0755}
scripts:
  postinstall: scripts/postinst
  preremove: scripts/prerm
  postremove: scripts/postrm
