all:
  vars:
    ansible_pipelining: true
    redoubt_package_file: redoubt.deb
    redoubt_site_name: dr
    redoubt_recovery_key_file: ~/redoubt-recovery-key.txt
    redoubt_site_file: site.yaml
    redoubt_site_secrets:
      secrets/chat.url: "{{ chat_webhook }}"
  children:
    redoubt_nodes:
      hosts:
        t1:
        t2:
        t3:
    redoubt_hosts:
      hosts:
        host1:
          redoubt_labels: {env: prod}
          redoubt_groups:
            - name: shop
              disks: [/srv/images/data.img]
              labels: {tier: gold}
        host2:
          redoubt_package_file: redoubt.rpm
          redoubt_setup_flags: [--allow-remote-protect]
          redoubt_groups:
            - name: wiki
              disks: [pages=/srv/images/wiki pages.img]
              settings: {journal.max: 2GiB}
