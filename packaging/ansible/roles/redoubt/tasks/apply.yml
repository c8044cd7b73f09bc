# The site file and its secrets are on a node only while the command runs, in a private directory in memory.

- name: Apply the site file on a node
  delegate_to: "{{ redoubt_site_node }}"
  check_mode: false
  vars:
    redoubt_command: site apply
    redoubt_args: >-
      {{ (['--dry-run'] if ansible_check_mode else []) + redoubt_apply_flags + (['--yes'] if redoubt_accept_loss | bool else [])
      + [redoubt_directory.path ~ '/' ~ redoubt_site_file | basename] }}
    redoubt_on: "{{ redoubt_site_node }}"
    redoubt_read_only: "{{ ansible_check_mode }}"
  block:
    - name: Create a temporary directory
      ansible.builtin.tempfile:
        state: directory
        path: /run
        prefix: redoubt-ansible.
      register: redoubt_directory
      changed_when: false

    - name: Copy the site file
      ansible.builtin.copy:
        src: "{{ redoubt_site_file }}"
        dest: "{{ redoubt_directory.path }}/{{ redoubt_site_file | basename }}"
        mode: "0600"
      diff: false
      changed_when: false

    - name: Create the directories of the secrets
      ansible.builtin.file:
        path: "{{ redoubt_directory.path }}/{{ item }}"
        state: directory
        mode: "0700"
      loop: "{{ redoubt_site_secrets | map('dirname') | select | unique }}"
      changed_when: false

    - name: Write the secrets
      ansible.builtin.copy:
        content: "{{ redoubt_site_secrets[item] | string }}"
        dest: "{{ redoubt_directory.path }}/{{ item }}"
        mode: "0600"
      loop: "{{ redoubt_site_secrets | list }}"
      diff: false
      changed_when: false
      no_log: true

    - name: Apply the file
      ansible.builtin.import_tasks: call.yml

    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ redoubt_directory.path }}"
        state: absent
      changed_when: false

    - name: Show the differences
      ansible.builtin.debug:
        msg: "{{ redoubt_output.settings | rejectattr('result', 'eq', 'unchanged') | list + redoubt_output.warnings | default([]) }}"
      when: redoubt_result.stdout | default('') != '' and (redoubt_result is changed or redoubt_result.rc != 0)

    - name: Report a failure
      ansible.builtin.import_tasks: report.yml
