- name: Check the recovery key before anything depends on it
  ansible.builtin.import_tasks: key.yml
  run_once: true # noqa: run-once[task]

- name: Ask the site for its certificate authorities
  ansible.builtin.import_tasks: run.yml
  vars:
    redoubt_command: site show
    redoubt_on: "{{ redoubt_site_node }}"
    redoubt_read_only: true
  run_once: true # noqa: run-once[task]

- name: Remember them
  ansible.builtin.set_fact:
    redoubt_authorities: "{{ redoubt_output.authorities }}"

# The nodes come first, so that the hosts learn all their addresses.
- name: Join the nodes
  ansible.builtin.include_tasks: join.yml
  vars:
    redoubt_role: target
  when: inventory_hostname in redoubt_all_nodes

- name: Join the hosts
  ansible.builtin.include_tasks: join.yml
  vars:
    redoubt_role: source
  when: inventory_hostname in redoubt_all_hosts

# Policies and bandwidth limits must be in force when the first copy starts.
- name: Apply the site file
  ansible.builtin.import_tasks: apply.yml
  vars:
    # The exit code is 4 if a change waits for its group, a delay or an approval, but also for some failures.
    redoubt_exit_codes: >-
      {{ [0, 4] if redoubt_result.stdout | default('') and 'failed' not in redoubt_output.settings | map(attribute='result') else [0] }}
  run_once: true # noqa: run-once[task]
  when: redoubt_site_file | length > 0

- name: Remember whether all of the file is in force
  ansible.builtin.set_fact:
    redoubt_incomplete: "{{ redoubt_result.rc | default(0) == 4 }}"

- name: Protect the disks
  ansible.builtin.include_tasks: run.yml
  vars:
    redoubt_command: protect
    redoubt_args: >-
      {{ ['--group=' ~ redoubt_group.name] + (['--yes'] if redoubt_accept_loss | bool else [])
      + (redoubt_group.labels | default({})).items() | map('join', '=') | map('regex_replace', '^', '--label=') | list
      + (redoubt_group.settings | default({})).items() | map('join', '=') | map('regex_replace', '^', '--set=') | list
      + ['--'] + redoubt_group.disks }}
  loop: "{{ redoubt_groups if inventory_hostname in redoubt_all_hosts else [] }}"
  loop_control:
    loop_var: redoubt_group
    label: "{{ redoubt_group.name }}"

# With "serial", only the last batch does this.
- name: Apply the rest of the site file, or fail if a change still waits
  ansible.builtin.include_tasks: apply.yml
  args:
    apply:
      run_once: true
  when: redoubt_incomplete and not ansible_check_mode and ansible_play_hosts | last in ansible_play_batch
