# The settings of a secondary site: redoubt site apply site.yaml
# docs/guides/site-file.md explains the keys. Every section is optional.
version: 1

# Keys that start with x- are ignored, so they can hold anchors.
x-production: &production
  match: {hosts: {env: prod}}
  verify: {every: 7d}
  archive: {keep_daily: 14, keep_monthly: 12}

policies:
  - name: gold
    <<: *production
    priority: 10
    match: {hosts: {env: prod}, groups: {tier: gold}}
    rpo: 30s
  - name: standard
    <<: *production

plans:
  - version: 1
    name: shop
    stages:
      - name: database
        groups: [{name: db}]
      - name: web
        groups: [{name: web}]

alerts:
  hold: 1m
  channels:
    - name: ops
      email: [ops@example.org]
      smtp: mail.example.org
      user: redoubt@example.org
      password: {file: secrets/ops.password}
    - name: chat
      webhook: {env: CHAT_WEBHOOK}
      format: slack
      level: critical

links:
  - name: berlin
    limit: mon-fri 08:00-18:00 2MiB, 20MiB, Europe/Berlin
    labels: {site: berlin}

mappings:
  network.br0: bridge:br-dr
  subnet.10.0.0.0/24: 10.1.0.0/24

hosts:
  - name: host1
    labels: {env: prod, site: berlin}

groups:
  - name: db
    lock: 14d

locks:
  max: 180d

archive:
  bucket: https://s3.example.org/vault
  access_key: {env: AWS_ACCESS_KEY_ID}
  secret_key: {env: AWS_SECRET_ACCESS_KEY}
  rate: 20MiB

events:
  forward: tls://syslog.example.org

vcenter: # Only root on a node can change it.
  address: vcenter.example.org
  user: redoubt@vsphere.local
  password: {file: secrets/vcenter.password}

shares:
  - group: db
    disk: data
    initiators: ["iqn.2026-01.org.example:db-standby"]
    secret: {file: secrets/db.chap}
    portals: [192.0.2.10]

safeguards:
  delay: 14d
  approvers: [alice, bob, keeper/carol]

# --prune needs this last line, which shows that the file is complete.
...
