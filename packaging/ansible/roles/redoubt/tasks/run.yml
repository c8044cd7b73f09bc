# Runs one command, and leaves its JSON in redoubt_output. The input and the output may be secret, so
# only standard error is shown, without the recovery key that a failed "site init" prints there.
#
#   redoubt_command    the command's name
#   redoubt_args       a list of its arguments, which must not be secret
#   redoubt_stdin      its standard input
#   redoubt_on         the machine to run it on, if not the current one
#   redoubt_read_only  true if it changes nothing; other commands are skipped in check mode
#   redoubt_exit_codes the exit codes that are not failures, provided that the command printed its JSON
#
# Ansible skips "always" when a task with run_once fails. A caller that must do something even if the
# command fails puts it between call.yml, which never fails, and report.yml.

- name: Run the command
  ansible.builtin.import_tasks: call.yml

- name: Report its failure
  ansible.builtin.import_tasks: report.yml
