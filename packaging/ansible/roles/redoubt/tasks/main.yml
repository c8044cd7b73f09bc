- name: Check the inventory
  ansible.builtin.assert:
    that: (inventory_hostname in redoubt_all_nodes) != (inventory_hostname in redoubt_all_hosts)
    fail_msg: "{{ inventory_hostname }} must be in exactly one of the groups redoubt_nodes and redoubt_hosts."
    quiet: true

# The task that writes the secrets hides its errors.
- name: Check the secrets
  ansible.builtin.assert:
    that: redoubt_site_secrets is mapping and not redoubt_site_secrets | select('search', '^/|[.][.]/') | list
    fail_msg: redoubt_site_secrets must map relative file names without .. to secrets, and all variables in it must be defined.
    quiet: true
  run_once: true # noqa: run-once[task]

- name: Install the package
  ansible.builtin.import_tasks: install.yml

- name: Find the site
  ansible.builtin.import_tasks: find.yml
  run_once: true # noqa: run-once[task]

- name: Create the site
  ansible.builtin.include_tasks: create.yml
  when: not redoubt_site_node

# In check mode there may still be no site.
- name: Set up the site and its members
  ansible.builtin.include_tasks: configure.yml
  when: redoubt_site_node | length > 0
