# See docs/guides/ansible.md.
- name: Set up Redoubt
  hosts: redoubt_nodes:redoubt_hosts
  become: true
  gather_facts: false
  roles:
    - redoubt
