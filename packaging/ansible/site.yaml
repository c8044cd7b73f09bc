version: 1
policies:
  - name: gold
    match: {hosts: {env: prod}, groups: {tier: gold}}
    retention: every=1h,1m=7d,1d=365d
alerts:
  channels:
    - {name: chat, webhook: {file: secrets/chat.url}}
links:
  - {name: wan, limit: 50MiB, labels: {env: prod}}
groups:
  - {name: shop, lock: 1d}
