redoubt_all_nodes: "{{ groups.redoubt_nodes | default([]) }}"
redoubt_all_hosts: "{{ groups.redoubt_hosts | default([]) }}"
redoubt_play_nodes: "{{ ansible_play_hosts_all | select('in', redoubt_all_nodes) | list }}"
redoubt_config_file: /etc/redoubt/redoubtd.yaml

# The JSON of the last command that run.yml ran.
redoubt_output: "{{ redoubt_result.stdout | from_json }}"

redoubt_key_pattern: AGE-SECRET-KEY-[0-9A-Z-]+
redoubt_key_path: "{{ redoubt_recovery_key_file | expanduser }}"
redoubt_key_text: "{{ lookup('ansible.builtin.file', redoubt_key_path, errors='ignore') or '' if redoubt_key_path is file else '' }}"
# The key file contains this from just before the site is created until its key is saved.
redoubt_key_placeholder: The recovery key has not been saved yet. Run the playbook again.
