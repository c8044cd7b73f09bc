# redoubtd on a host whose disks are protected. Copy to
# /etc/redoubt/redoubtd.yaml; every key is explained in docs/reference/configuration.md.
name: host1                       # must match the name in the certificate
advertise: host1.example.net:7700 # the secondary site connects here for the failback
identity: /etc/redoubt/identity   # redoubt ca issue --role source --name host1

source:
  targets: [t1.example.org:7700, t2.example.org:7700, t3.example.org:7700]
  groups:
    - name: db
      journal:
        max: 4GiB                 # limits how far replication can fall behind
      redundancy: {data: 2, parity: 1}
      disks:
        - {name: root, path: /srv/images/root.img}
        - {name: data, path: /dev/disk/by-id/virtio-data}
