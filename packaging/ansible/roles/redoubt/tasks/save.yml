# Saves the recovery key that the last command printed, if it printed one.

- name: Save the recovery key on the controller
  delegate_to: localhost
  vars:
    ansible_become: false
    redoubt_printed: "{{ redoubt_result.stdout | default('') ~ redoubt_result.stderr | default('') }}"
  when: redoubt_printed | string is search(redoubt_key_pattern)
  block:
    - name: Write the recovery key to {{ redoubt_key_path }}
      ansible.builtin.copy:
        content: "{{ redoubt_printed | string | regex_search(redoubt_key_pattern) }}\n"
        dest: "{{ redoubt_key_path }}"
        mode: "0600"
      diff: false
      no_log: true

    - name: Flush the key file and its directory # noqa: command-instead-of-shell
      ansible.builtin.shell:
        cmd: sync {{ redoubt_key_path | quote }} {{ redoubt_key_path | dirname | quote }}
      changed_when: false
