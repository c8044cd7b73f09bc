# The package of redoubt-vcenter, which only nodes need. It does not depend on the package redoubt,
# so that each can be upgraded or removed by itself.
name: redoubt-vcenter
version: ${VERSION}
version_schema: none
release: "1"
arch: ${ARCH}
section: admin
maintainer: ${MAINTAINER}
homepage: https://github.com/redoubt-dr/redoubt
license: Apache-2.0
description: |
  connects a Redoubt site to VMware vCenter
  The nodes of a secondary site use it to list VMs, to power them off at a
  failover, and to boot the rescue image at a failback.
contents:
  - {src: vcenter/usr/bin/redoubt-vcenter, dst: /usr/bin/redoubt-vcenter}
  - {src: vcenter/usr/share/doc/redoubt-vcenter, dst: /usr/share/doc/redoubt-vcenter, type: tree}
rpm:
  buildhost: localhost
