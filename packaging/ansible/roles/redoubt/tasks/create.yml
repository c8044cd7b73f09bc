# No node is active. This creates a site only if nothing suggests that there already is one: every
# machine of the inventory answers, none is configured, and no recovery key has been saved. If just
# one node is configured, "site init" completes its setup, and cannot create another site there.

- name: Create the site, or complete an interrupted creation
  run_once: true # noqa: run-once[task]
  vars:
    redoubt_configured_nodes: "{{ redoubt_statuses.results | map(attribute='item') | list }}"
    redoubt_first_node: "{{ (redoubt_configured_nodes + redoubt_play_nodes) | first | default('') }}"
  block:
    - name: Check that no existing site is down
      ansible.builtin.assert:
        that: redoubt_configured_nodes | length <= 1 and not redoubt_silent
        fail_msg: >-
          No node of the site is active. Configured nodes: {{ redoubt_configured_nodes | join(', ') or 'none' }}.
          Unreachable nodes: {{ redoubt_silent | join(', ') or 'none' }}. Start them, or run "redoubt doctor" there.
        quiet: true
      vars:
        redoubt_silent: "{{ redoubt_node_files.results | rejectattr('stat', 'defined') | map(attribute='item') | list }}"

    - name: Prepare a new site
      when: not redoubt_configured_nodes
      block:
        - name: Look for configured hosts
          ansible.builtin.stat:
            path: "{{ redoubt_config_file }}"
          delegate_to: "{{ item }}"
          loop: "{{ redoubt_all_hosts }}"
          ignore_unreachable: true
          ignore_errors: true # Otherwise run_once ends the play at an unreachable machine.
          register: redoubt_host_files

        - name: Check that there has been no site before
          ansible.builtin.assert:
            that: not item.if
            fail_msg: "No site was created, because {{ item.reason }}"
            quiet: true
          vars:
            redoubt_new_hosts: "{{ redoubt_host_files.results | selectattr('stat', 'defined') | rejectattr('stat.exists') | map(attribute='item') }}"
            redoubt_other_hosts: "{{ redoubt_all_hosts | difference(redoubt_new_hosts) }}"
          loop:
            - if: "{{ not redoubt_play_nodes }}"
              reason: the play includes no machine of the group redoubt_nodes.
            - if: "{{ redoubt_key_path is not abs }}"
              reason: redoubt_recovery_key_file is not an absolute path. Set it to the file on the controller that will hold the recovery key.
            - if: "{{ redoubt_key_path is exists and redoubt_key_text != redoubt_key_placeholder }}"
              reason: "{{ redoubt_key_path }} exists, and may hold the recovery key of an earlier site. To start over, move it away."
            - if: "{{ redoubt_other_hosts | length > 0 }}"
              reason: "these hosts are unreachable or already belong to a site: {{ redoubt_other_hosts | join(', ') }}."
          loop_control:
            label: condition

        - name: Check that the key file can be written
          ansible.builtin.copy:
            content: "{{ redoubt_key_placeholder }}\n"
            dest: "{{ redoubt_key_path }}"
            mode: "0600"
          delegate_to: localhost
          vars:
            ansible_become: false

    - name: Report that the site would be created
      ansible.builtin.debug:
        msg: redoubt site init would run on {{ redoubt_first_node }}.
      changed_when: true
      when: ansible_check_mode

    - name: Run site init
      when: not ansible_check_mode
      vars:
        redoubt_command: site init
        redoubt_on: "{{ redoubt_first_node }}"
        redoubt_args: >-
          {{ ['--if-needed'] + (['--site-name=' ~ redoubt_site_name] if redoubt_site_name else [])
          + hostvars[redoubt_first_node].redoubt_setup_flags | default(redoubt_common_flags) }}
        # These come from the play, unless they are the current machine's own.
        redoubt_common_flags: "{{ [] if 'redoubt_setup_flags' in hostvars[inventory_hostname] else redoubt_setup_flags }}"
      block:
        - name: Create the site
          ansible.builtin.import_tasks: call.yml

        - name: Save the recovery key, even if the command failed after printing it
          ansible.builtin.import_tasks: save.yml

        # Otherwise a later run would replace the key of a site that was then created by hand.
        - name: Remove the placeholder if the command failed without creating a key
          ansible.builtin.file:
            path: "{{ redoubt_key_path }}"
            state: absent
          delegate_to: localhost
          vars:
            ansible_become: false
          when: redoubt_result.rc | default(0) != 0 and not redoubt_configured_nodes and redoubt_key_text == redoubt_key_placeholder

        - name: Report a failure
          ansible.builtin.import_tasks: report.yml

        - name: Use the new node
          ansible.builtin.set_fact:
            redoubt_site_node: "{{ redoubt_first_node }}"
            redoubt_active_nodes: [{node: "{{ redoubt_first_node }}"}]
