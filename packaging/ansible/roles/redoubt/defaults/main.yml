# docs/guides/ansible.md explains these variables.

# For the whole site.
redoubt_recovery_key_file: ""
redoubt_site_name: ""
redoubt_site_file: ""
redoubt_site_secrets: {}
redoubt_apply_flags: []
redoubt_accept_loss: false

# For each machine.
redoubt_package_file: ""
redoubt_package_name: redoubt
redoubt_setup_flags: []

# For each protected host.
redoubt_labels: {}
redoubt_groups: []
