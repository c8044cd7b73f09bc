# A recovery plan that powers a physical server off before its copy starts, so that both never run
# at once. Install fence-agents on t1, and copy packaging/plans/scripts/fence-off to the directory
# that `scripts:` names in t1's redoubtd.yaml. That script shows an example of db1.fence.
version: 1
name: db1
description: the database server, powered off through its management controller
node: t1
stages:
  - name: server
    pre:
      - name: power-off
        script: fence-off
        args: [fence_redfish, /etc/redoubt/db1.fence]
        when: [unplanned]
        direction: failover
        timeout: 2m
        # By default an unplanned run would continue. If the whole site is lost, the controller is
        # too; then run: redoubt plan resume RUN --skip server/pre/power-off
        on_error: stop
    groups:
      - {name: db1}
