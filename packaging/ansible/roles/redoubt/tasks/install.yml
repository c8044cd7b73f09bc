- name: Install the package from the machine's repositories
  ansible.builtin.package:
    name: "{{ redoubt_package_name }}"
    state: present
  when: not redoubt_package_file

- name: Install the package from a file
  when: redoubt_package_file | length > 0
  vars:
    redoubt_format: "{{ 'rpm' if redoubt_package_file.endswith('.rpm') else 'deb' }}"
    redoubt_copy: /var/cache/redoubt-ansible.{{ redoubt_format }}
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ redoubt_package_file }}"
        dest: "{{ redoubt_copy }}"
        mode: "0644"

    - name: Install the .deb file
      ansible.builtin.apt:
        deb: "{{ redoubt_copy }}"
      when: redoubt_format == 'deb' and not ansible_check_mode

    # Unlike the modules, rpm is the same on all distributions, and accepts a package without a signature.
    - name: Look for the version of the .rpm file # noqa: command-instead-of-module
      ansible.builtin.shell: rpm --query "$(rpm --query --package {{ redoubt_copy }})"
      register: redoubt_installed
      changed_when: false
      failed_when: false
      when: redoubt_format == 'rpm'

    - name: Install the .rpm file # noqa: command-instead-of-module
      ansible.builtin.command: rpm --upgrade {{ redoubt_copy }}
      changed_when: true
      when: redoubt_format == 'rpm' and not ansible_check_mode and redoubt_installed.rc != 0
