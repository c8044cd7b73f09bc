<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Redoubt</short>
  <description>Disaster recovery for disks and virtual machines. Every host that runs redoubtd needs this port. That includes protected hosts, because the secondary site connects to them for reverse replication and failback.</description>
  <port protocol="tcp" port="7700"/>
</service>
