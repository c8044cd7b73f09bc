# A recovery plan that points a name at the new addresses of a machine, and back again after
# a failback or a cancelled failover. Copy packaging/plans/scripts/dns-update to the directory
# that `scripts:` names in t1's redoubtd.yaml. docs/guides/addresses.md explains the address rules.
version: 1
name: web
description: the web server and its DNS records
node: t1
stages:
  - name: web
    groups:
      - {name: web}
    post:
      - name: update-dns
        script: dns-update
        args: [-s, 192.0.2.53, -k, /etc/redoubt/dns.key, web, www.example.org]
        timeout: 2m
    cleanup:
      - name: restore-dns
        script: dns-update
        args: [-s, 192.0.2.53, -k, /etc/redoubt/dns.key, web, www.example.org]
        timeout: 2m
