# redoubtd on node 1 of three. Copy to /etc/redoubt/redoubtd.yaml on
# t1; every key is explained in docs/reference/configuration.md.
name: t1                        # must match the name in the certificate
advertise: t1.example.org:7700
identity: /etc/redoubt/identity # redoubt ca issue --role target --name t1

target:
  bootstrap:                    # the same list on every node
    - {name: t1, address: "t1.example.org:7700"}
    - {name: t2, address: "t2.example.org:7700"}
    - {name: t3, address: "t3.example.org:7700"}
