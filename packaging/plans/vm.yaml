# A recovery plan for a shop with two groups: a database, and a virtual machine that runs
# from its exported disks. Copy the scripts from packaging/plans/scripts to the directory
# that `scripts:` names in t1's redoubtd.yaml. docs/guides/recovery-plans.md explains every key.
version: 1
name: shop
description: the shop's database and its web server, a virtual machine
node: t1
unattended: [test]
stages:
  - name: database
    groups:
      - {name: orders}
  - name: web
    pre:
      - name: users-are-away
        confirm: |
          Is the primary site cut off from the users (power, switch, DNS)?
        timeout: 1h
        when: [unplanned]
    groups:
      - {name: web, hydrate: true}
    post:
      - name: boot
        script: vm-start
        args: [web]
        timeout: 5m
        leave: true
      - name: users-come-back
        confirm: Does the shop respond? If so, redirect the users to this site.
        when: [planned, unplanned]
    cleanup:
      - name: power-off
        script: vm-stop
        args: [web]
        timeout: 1m
