# Sets redoubt_site_node to an active node, on which the commands for the site run, or to "" if there
# is none. It asks all nodes of the inventory, including those that --limit leaves out.

- name: Look for configured nodes
  ansible.builtin.stat:
    path: "{{ redoubt_config_file }}"
  delegate_to: "{{ item }}"
  loop: "{{ redoubt_all_nodes }}"
  ignore_unreachable: true
  ignore_errors: true # Otherwise run_once ends the play at an unreachable machine.
  register: redoubt_node_files

- name: Ask these nodes for their site
  ansible.builtin.command: redoubt --json status
  delegate_to: "{{ item }}"
  loop: "{{ redoubt_node_files.results | selectattr('stat', 'defined') | selectattr('stat.exists') | map(attribute='item') }}"
  check_mode: false
  changed_when: false
  failed_when: false
  register: redoubt_statuses

- name: Choose an active node
  ansible.builtin.set_fact:
    redoubt_site_node: "{{ redoubt_active | map(attribute='node') | first | default('') }}"
    redoubt_active_nodes: "{{ redoubt_active }}"
  vars:
    redoubt_active: >-
      {%- set active = [] -%}
      {%- for answer in redoubt_statuses.results if answer.rc | default(-1) == 0 -%}
      {%-   set status = answer.stdout | from_json -%}
      {%-   if status.cluster | selectattr('self') | selectattr('state', 'in', ['active', 'draining']) | list -%}
      {{-     active.append({'node': answer.item, 'site': status.site_id}) or '' -}}
      {%-   endif -%}
      {%- endfor -%}
      {{ active }}

- name: Check that the nodes belong to one site
  ansible.builtin.assert:
    that: redoubt_active_nodes | map(attribute='site') | select | unique | length <= 1
    fail_msg: "The group redoubt_nodes has nodes of different sites: {{ redoubt_active_nodes }}. Use one inventory for each site."
    quiet: true
