# The .deb and the .rpm. scripts/package.sh lays out root/ and runs nfpm next to it.
name: redoubt
version: ${VERSION}
version_schema: none
release: "1"
arch: ${ARCH}
section: admin
maintainer: ${MAINTAINER}
homepage: https://github.com/redoubt-dr/redoubt
license: Apache-2.0 AND AGPL-3.0-or-later # the second is that of the Proxmox storage plug-in
description: |
  disaster recovery for the disks of Linux hosts
  Redoubt replicates every write to a secondary site, where any retained
  recovery point can be opened as a writable disk.
depends: [systemd]
# For the recovery check e2fsck, and for nbdfuse where the kernel has no NBD.
overrides:
  deb:
    recommends: [e2fsprogs, libnbd-bin, fuse3]
    suggests: [libguestfs-tools, libguestfs-xfs, redoubt-vcenter]
  rpm:
    recommends: [e2fsprogs, libnbd, nbdfuse]
    suggests: [libguestfs, redoubt-vcenter]
contents:
  # Shared folders belong to other packages: only the files in them are listed.
  - {src: root/usr/, dst: /usr}
  - {src: doc, dst: /usr/share/doc/redoubt, type: tree}
  - {src: _redoubt, dst: /usr/share/zsh/vendor-completions/_redoubt, packager: deb}
  - {src: _redoubt, dst: /usr/share/zsh/site-functions/_redoubt, packager: rpm}
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh
rpm:
  buildhost: localhost
