# The contents of the .deb and .rpm packages, for nfpm, the library that builds them. DIR is the directory
# with the files of the archive.
name: vigil
version: ${VERSION}
arch: ${ARCH}
section: net
maintainer: Vigil <vigil@localhost> # replace by the publisher of the packages
license: Apache-2.0
description: |
  A small NATS broker, and clients that detect a dead one
  vigil is a broker and a command-line client; vigil-lab simulates failures of
  brokers and measures how fast clients detect them.
  To run the broker as a service: systemctl enable --now vigil
contents:
  - {src: "${DIR}/vigil", dst: /usr/bin/vigil, expand: true}
  - {src: "${DIR}/vigil-lab", dst: /usr/bin/vigil-lab, expand: true}
  - {src: vigil.service, dst: /usr/lib/systemd/system/vigil.service}
  # Do not change vigil.default. If it changes, dpkg stops each update on machines whose users have edited
  # their copy, and asks which version to keep.
  - {src: vigil.default, dst: /etc/default/vigil, type: config|noreplace}
  - {src: "${DIR}/man/*.1", dst: /usr/share/man/man1/, expand: true}
  - {src: "${DIR}/completions/vigil.bash", dst: /usr/share/bash-completion/completions/vigil, expand: true}
  - {src: "${DIR}/completions/vigil-lab.bash", dst: /usr/share/bash-completion/completions/vigil-lab, expand: true}
  - {src: "${DIR}/completions/vigil.fish", dst: /usr/share/fish/vendor_completions.d/vigil.fish, expand: true}
  - {src: "${DIR}/completions/vigil-lab.fish", dst: /usr/share/fish/vendor_completions.d/vigil-lab.fish, expand: true}
  - {src: "${DIR}/completions/vigil.zsh", dst: /usr/share/zsh/vendor-completions/_vigil, expand: true, packager: deb}
  - {src: "${DIR}/completions/vigil-lab.zsh", dst: /usr/share/zsh/vendor-completions/_vigil-lab, expand: true, packager: deb}
  - {src: "${DIR}/completions/vigil.zsh", dst: /usr/share/zsh/site-functions/_vigil, expand: true, packager: rpm}
  - {src: "${DIR}/completions/vigil-lab.zsh", dst: /usr/share/zsh/site-functions/_vigil-lab, expand: true, packager: rpm}
  - {src: "${DIR}/monitoring", dst: /usr/share/vigil/monitoring, type: tree, expand: true}
  - {src: "${DIR}/LICENSE", dst: /usr/share/doc/vigil/copyright, expand: true}
  - {src: "${DIR}/licenses", dst: /usr/share/doc/vigil/licenses, type: tree, expand: true}
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh
rpm:
  buildhost: localhost # instead of the name of the build machine
