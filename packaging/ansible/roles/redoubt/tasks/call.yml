# The first half of run.yml.

# The command module would expand $ and ~ in the arguments.
- name: Run redoubt {{ redoubt_command }} # noqa: command-instead-of-shell
  ansible.builtin.shell:
    cmd: redoubt --json {{ redoubt_command }} {{ redoubt_args | default([]) | map('quote') | join(' ') }}
    stdin: "{{ redoubt_stdin | default(omit) }}"
  delegate_to: "{{ redoubt_on | default(inventory_hostname) }}"
  check_mode: "{{ ansible_check_mode and not redoubt_read_only | default(false) }}"
  register: redoubt_result
  changed_when: redoubt_result.stdout | default('') is match('{') and (redoubt_result.stdout | from_json).changed | default(false)
  failed_when: false
  no_log: true
