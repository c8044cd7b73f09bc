# A shop of two protection groups: a database, and a virtual machine that runs
# from its exported disks. The scripts are in packaging/plans/scripts; they belong
# into the folder that `scripts:` of t1's redoubtd.yaml names. docs/guides/recovery-plans.md explains
# every key.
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
          Is the old site cut off from the users (power, switch, DNS)?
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
        confirm: Does the shop answer? Then lead the users here.
        when: [planned, unplanned]
    cleanup:
      - name: power-off
        script: vm-stop
        args: [web]
        timeout: 1m
