galaxy_info:
  role_name: redoubt
  namespace: redoubt
  author: The Redoubt authors
  description: Installs Redoubt, creates a site, joins nodes and hosts, and protects disks
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
    - name: EL
