# redoubtd on node 3 of three. Copy to /etc/redoubt/redoubtd.yaml on
# t3; every key is explained in docs/reference/configuration.md.
name: t3                        # must match the name in the certificate
advertise: t3.example.org:7700
identity: /etc/redoubt/identity # redoubt ca issue --role target --name t3

target:
  bootstrap:                    # the same list on every node
    - {name: t1, address: "t1.example.org:7700"}
    - {name: t2, address: "t2.example.org:7700"}
    - {name: t3, address: "t3.example.org:7700"}
