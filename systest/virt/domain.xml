<domain type='qemu'>
  <name>{{html .Name}}</name>
  <memory unit='MiB'>256</memory>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
    {{- if .UEFI}}
    <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>{{.Dir}}/{{html .Name}}.vars</nvram>
    {{- end}}
    {{- if .Guest}}
    <kernel>{{.Dir}}/kernel</kernel>
    <initrd>{{.Dir}}/initramfs</initrd>
    <cmdline>console=ttyS0 quiet no_timer_check cryptomgr.notests LEDGER={{.Ledger}} MOUNT={{.Mount}}</cmdline>
    {{- end}}
  </os>
  <features><acpi/></features>
  <devices>
    {{- range $i, $d := .Disks}}
    <disk type='{{if .Ceph}}network{{else if .Block}}block{{else}}file{{end}}' device='disk'>
      <driver name='qemu' type='{{or .Format "raw"}}'{{if .Uncached}} cache='none'{{end}}/>
      {{- if .Ceph}}
      <source protocol='rbd' name='{{.Path}}'>
        <host name='{{.Ceph.Addr}}' port='{{.Ceph.Port}}'/>
        <auth username='admin'><secret type='ceph' uuid='{{.Ceph.ID}}'/></auth>
      </source>
      {{- else}}
      <source {{if .Block}}dev{{else}}file{{end}}='{{html .Path}}'/>
      {{- end}}
      <target dev='vd{{index "abcdefgh" $i | printf "%c"}}' bus='virtio'/>
    </disk>
    {{- end}}
    {{- with .Network}}
    <interface type='network'><source network='{{.}}'/><model type='virtio'/><rom enabled='no'/></interface>
    {{- end}}
    <controller type='usb' model='none'/>
    <serial type='pty'><log file='/var/log/libvirt/{{html .Name}}.console' append='on'/></serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <video><model type='vga'/></video>
    <memballoon model='none'/>
    {{.Devices}}
  </devices>
</domain>
