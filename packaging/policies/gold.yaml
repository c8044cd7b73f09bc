# A site policy. Store it with "redoubt policy put gold.yaml". Only the name is required.
name: gold
description: databases in production
priority: 10
match:
  hosts: {env: prod}
  groups: {tier: gold}
journal: {max: 16GiB, on_full: block}
redundancy: {data: 2, parity: 1}
retention: every=1h,1s=1d,1m=7d,1h=30d,1d=365d
bookmark_every: 1h
verify: {every: 7d, rate: 32MiB}
checks:
  - {script: e2fsck, every: 1d}
link:
  limit: mon-fri 08:00-18:00 5MiB, 50MiB, Europe/Berlin
  first_copy: now
