# The contents of the .deb and .rpm packages, for nfpm, the library that builds them. DIR is the directory
# with the files of the archive.
name: vigil
version: ${VERSION}
arch: ${ARCH}
section: net
maintainer: Vigil <vigil@localhost> # replace by the publisher of the packages
license: Apache-2.0
description: |
  NATS clients can miss a dead server for minutes; Vigil detects it in 2 s
  When a NATS server loses power, its subscribers get no error and no messages.
  "vigil proxy" detects that for programs in any language, and gives them
  another server. "vigil doctor" finds out why a subscriber receives nothing.
  The package also has alert rules for Prometheus, a NATS broker, and
  vigil-lab, which simulates failures. Its services are not started by default:
  vigil-proxy for the proxy, and vigil for the broker.
contents:
  - {src: "${DIR}/vigil", dst: /usr/bin/vigil, expand: true}
  - {src: "${DIR}/vigil-lab", dst: /usr/bin/vigil-lab, expand: true}
  - {src: vigil.service, dst: /usr/lib/systemd/system/vigil.service, file_info: {mode: 0644}}
  - {src: vigil-proxy.service, dst: /usr/lib/systemd/system/vigil-proxy.service, file_info: {mode: 0644}}
  # Do not change these two files. If one changes, dpkg stops each update on machines whose users have edited
  # their copy, and asks which version to keep.
  - {src: vigil.default, dst: /etc/default/vigil, type: config|noreplace, file_info: {mode: 0644}}
  - {src: vigil-proxy.default, dst: /etc/default/vigil-proxy, type: config|noreplace, file_info: {mode: 0644}}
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
  - {src: "${DIR}/examples", dst: /usr/share/vigil/examples, type: tree, expand: true}
  - {src: "${DIR}/LICENSE", dst: /usr/share/doc/vigil/copyright, expand: true}
  - {src: "${DIR}/licenses", dst: /usr/share/doc/vigil/licenses, type: tree, expand: true}
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh
rpm:
  buildhost: localhost # instead of the name of the build machine
