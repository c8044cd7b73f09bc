# "site init" prints the recovery key only once. If its output never reached the controller, the key
# file still has the placeholder, and nothing has joined the site. The key is then replaced. A new key
# takes effect only when its saved copy is verified, so these steps can be interrupted too.

- name: Ask whether the recovery key has been verified
  ansible.builtin.import_tasks: run.yml
  vars:
    redoubt_command: key status
    redoubt_on: "{{ redoubt_site_node }}"
    redoubt_read_only: true
    redoubt_exit_codes: [0, 5] # 5: a node is still waiting for the site's keys

- name: Remember the answer
  ansible.builtin.set_fact:
    redoubt_key_unverified: "{{ redoubt_output.recovery is mapping and not redoubt_output.verified }}"

- name: Replace a recovery key that was never saved
  ansible.builtin.import_tasks: run.yml
  vars:
    redoubt_command: key rotate
    redoubt_args: [--lost]
    redoubt_on: "{{ redoubt_site_node }}"
  when: redoubt_key_unverified and redoubt_key_text == redoubt_key_placeholder

- name: Save the new recovery key
  ansible.builtin.import_tasks: save.yml

- name: Warn that the recovery key is being replaced
  ansible.builtin.debug:
    msg: "WARNING: the site's first recovery key was never saved here. The key in {{ redoubt_key_path }} replaces it. Discard any earlier copy."
  when: redoubt_result is not skipped

- name: Verify the saved recovery key
  ansible.builtin.import_tasks: run.yml
  vars:
    redoubt_command: key verify
    redoubt_args: [--key=-]
    redoubt_stdin: "{{ redoubt_key_text }}"
    redoubt_on: "{{ redoubt_site_node }}"
  when: redoubt_key_unverified and redoubt_key_text is search(redoubt_key_pattern)

- name: Check that somebody has the recovery key
  ansible.builtin.assert:
    that: redoubt_key_text is search(redoubt_key_pattern) or (not redoubt_key_unverified and redoubt_key_text != redoubt_key_placeholder)
    fail_msg: >-
      The recovery key is not in redoubt_recovery_key_file ({{ redoubt_key_path }}), and may be lost. Put the key there.
      If nobody has it, get a new one with "redoubt key rotate --lost" on a node.
    quiet: true
  when: not ansible_check_mode
