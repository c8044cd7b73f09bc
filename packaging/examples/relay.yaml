# redoubtd on a relay of the primary site. Copy to /etc/redoubt/redoubtd.yaml;
# every key is explained in docs/reference/configuration.md. Hosts name it in source.targets as
# relay/relay1@relay1.example.net:7700.
name: relay1                    # must match the name in the certificate
advertise: relay1.example.net:7700
identity: /etc/redoubt/identity # redoubt ca issue --role relay --name relay1

relay:
  targets: [t1.example.org:7700, t2.example.org:7700, t3.example.org:7700]
  room: 500GiB
