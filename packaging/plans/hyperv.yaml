# A recovery plan that moves a shared volume from the Hyper-V host hv1 to hv2, or in a test to hvtest,
# and imports its VMs. Copy packaging/plans/scripts/hyperv-volume to the directory that `scripts:`
# names in t1's redoubtd.yaml. docs/guides/windows.md explains the rest. Not tested with Windows.
version: 1
name: hv
description: the VMs on the volume V of the Hyper-V host hv1
node: t1
unattended: [test]
stages:
  - name: volume
    pre:
      - {name: leave-hv1, script: hyperv-volume, args: [disconnect, hv1, V], when: [planned], direction: failover}
      - {name: leave-hv2, script: hyperv-volume, args: [disconnect, hv2, V], direction: failback}
    groups:
      - {name: hv, hydrate: true}
    post:
      - {name: connect-hvtest, script: hyperv-volume, args: [connect, hvtest, V, hv, vms], when: [test]}
      - {name: connect-hv2, script: hyperv-volume, args: [connect, hv2, V, hv, vms], when: [planned, unplanned], direction: failover}
      - {name: connect-hv1, script: hyperv-volume, args: [connect, hv1, V, hv, vms], direction: failback}
      - name: start-vms
        confirm: Are the VMs off at the other site? If so, start them here, and confirm when they work.
        when: [planned, unplanned]
    cleanup:
      - {name: leave-hvtest, script: hyperv-volume, args: [disconnect, hvtest, V], when: [test]}
