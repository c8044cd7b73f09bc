# Joins this machine in redoubt_role, unless it is a running member. Only then is a token created.

- name: Look for a configuration
  ansible.builtin.stat:
    path: "{{ redoubt_config_file }}"
  register: redoubt_config

- name: Ask this machine for its site
  ansible.builtin.import_tasks: run.yml
  vars:
    redoubt_command: site show
    redoubt_read_only: true
  when: redoubt_config.stat.exists

- name: Remember the answer
  ansible.builtin.set_fact:
    redoubt_member: "{{ redoubt_output if redoubt_config.stat.exists else {'joined': false} }}"

- name: Check that the machine has no other site or role
  ansible.builtin.assert:
    that: not redoubt_member.joined or (redoubt_member.role == redoubt_role and redoubt_member.authorities | intersect(redoubt_authorities) | length > 0)
    fail_msg: >-
      {{ inventory_hostname }} belongs to another site than {{ redoubt_site_node }}, or has another role than {{ redoubt_role }}.
      Run "redoubt site show" on both.
    quiet: true

- name: Join the site
  when: >-
    not redoubt_member.joined or not redoubt_member.running
    or (redoubt_role == 'target' and inventory_hostname not in redoubt_active_nodes | map(attribute='node'))
  block:
    - name: Report that the machine would join
      ansible.builtin.debug:
        msg: redoubt join would run on {{ inventory_hostname }}.
      changed_when: true
      when: ansible_check_mode

    - name: Create a token
      ansible.builtin.import_tasks: run.yml
      vars:
        redoubt_command: token create
        redoubt_args: ["--role={{ redoubt_role }}", --approved, --ttl=1h]
        redoubt_on: "{{ redoubt_site_node }}"

    - name: Join with the token
      ansible.builtin.import_tasks: run.yml
      vars:
        redoubt_command: join
        redoubt_args: "{{ redoubt_setup_flags + ['-'] }}"
        redoubt_stdin: "{{ redoubt_output.token }}"
      when: not ansible_check_mode

- name: Label the host
  ansible.builtin.import_tasks: run.yml
  vars:
    redoubt_command: host label
    redoubt_args: "{{ ['--', redoubt_name] + redoubt_labels.items() | map('join', '=') | list }}"
    redoubt_name: "{{ redoubt_member.name if redoubt_member.joined else redoubt_output.name }}"
    redoubt_on: "{{ redoubt_site_node }}"
  when: redoubt_role == 'source' and redoubt_labels | length > 0 and not ansible_check_mode
