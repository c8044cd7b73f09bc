# The second half of run.yml.

- name: Report the errors and warnings of redoubt {{ redoubt_command }}
  ansible.builtin.debug:
    msg: >-
      redoubt {{ redoubt_command }} on {{ redoubt_on | default(inventory_hostname) }}:
      {% for line in redoubt_result.stderr_lines | default([]) or [redoubt_result.msg] %}
      {%- set error = (line | from_json).error if line.startswith('{"error":') else {'message': line} -%}
      {{ error.message | regex_replace(redoubt_key_pattern, '(hidden)') }}{{ '; hint: ' ~ error.hint if error.hint | default('') else '' }}
      {% endfor %}
  vars:
    redoubt_succeeded: "{{ redoubt_result.rc | default(-1) in redoubt_exit_codes | default([0]) and redoubt_result.stdout != '' }}"
  failed_when: not redoubt_succeeded
  when: redoubt_result is not skipped and (not redoubt_succeeded or redoubt_result.stderr != '')
