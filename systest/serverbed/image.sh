#!/bin/bash
# Makes a server's disk and UEFI variables in the current folder, from the Debian tree $1 and its
# kernel of version $2. The script $3 finishes the installation in a guest. It runs in a mount
# namespace of its own.
set -euo pipefail
export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin
umask 022
cp -a "$1" root
dpkg-deb -x root/debs/linux-image-"$2".*.deb kernel
[ -d kernel/lib ] || ln -s usr/lib kernel/lib
version=$(ls kernel/lib/modules)
depmod -b kernel "$version"
cd root
printf %s "$3" >install
chmod +x install

# Every comparison hashes all data under emulation, so little is kept. There is no driver for SATA: see Computer.
cp ../kernel/boot/* boot/
for module in vmw_pvscsi vmxnet3 sd_mod ext4 crc32c_generic crct10dif_generic crc64_rocksoft_generic dm_mod loop vfat nls_cp437 \
	nls_ascii efivarfs autofs4 button evdev dmi_sysfs qemu_fw_cfg virtio_{pci,blk,scsi,net,console,rng}; do
	modprobe -q -d ../kernel -S "$version" --show-depends "$module" || true # not in this version
done | sed -n 's|^insmod .*/kernel/\+\(lib/modules/[^ ]*\).*|\1|p' | sort -u |
	(cd ../kernel && xargs cp --parents -t ../root/usr lib/modules/*/modules.{order,builtin,builtin.modinfo})
depmod -b . "$version"
rm -rf debs var/lib/{postgresql/*,dpkg/info} var/cache/* var/log/journal usr/share/{i18n,perl,perl5,info,bash-completion} \
	usr/lib/x86_64-linux-gnu/{libLLVM*,libz3*,libperl*,libapt*,perl,perl-base,gconv} usr/bin/perl* usr/lib/udev/hwdb* \
	usr/lib/grub/*/monolithic usr/lib/postgresql/*/lib/{bitcode,llvmjit*} usr/share/initramfs-tools/hooks/{keymap,thermal,resume,fsck} \
	usr/lib/udev/rules.d/60-persistent-{alsa,input,v4l,storage-tape}.rules \
	etc/systemd/system/{timers,getty,sysinit}.target.wants etc/systemd/system/*.wants/e2scrub* etc/resolv.conf etc/apt
find usr/lib/systemd/system-generators ! -type d ! -name systemd-fstab-generator -delete

echo srv1 >etc/hostname
echo 127.0.0.1 localhost srv1 >etc/hosts
echo 5e7fe75e7fe75e7fe75e7fe75e7fe701 >etc/machine-id
mkdir -p boot/efi boot/grub etc/systemd/system/sysinit.target.wants
cat >etc/fstab <<-END
	/dev/mapper/vg-root / ext4 noatime 0 0
	/dev/mapper/vg-swap none swap sw 0 0
	UUID=5E7F-E701 /boot/efi vfat umask=0077 0 0
END
cat >etc/network/interfaces <<-END
	auto lo enp0s3
	iface lo inet loopback
	iface enp0s3 inet static
	  address 192.0.2.7/24
END
cat >boot/grub/grub.cfg <<-END
	linux /boot/vmlinuz-$version root=/dev/mapper/vg-root rw console=tty0 console=ttyS0 quiet no_timer_check cryptomgr.notests mitigations=off noresume nowatchdog
	initrd /boot/initrd.img-$version
	boot
END
printf '%s\n' '[Journal]' ForwardToConsole=yes TTYPath=/dev/ttyS0 >etc/systemd/journald.conf
printf '%s\n' '[Manager]' DefaultTimeoutStartSec=600 DefaultDeviceTimeoutSec=600 >etc/systemd/system.conf
for unit in getty-static ldconfig systemd-{hwdb-update,journal-catalog-update,binfmt} modprobe@; do
	ln -s /dev/null "etc/systemd/system/$unit.service"
done

# The test's shell takes one line from each connection. A planned failover spares it, because redoubtd wants it.
cat >usr/local/bin/test-shell <<-'END'
	#!/bin/sh
	read -r line
	(eval "$line") 2>&1
	printf '\n%03d' $?
END
chmod +x usr/local/bin/test-shell
cat >etc/systemd/system/test-shell.service <<-END
	[Unit]
	DefaultDependencies=no
	[Service]
	Environment=HOME=/root
	ExecStart=/bin/busybox nc -ll -p 23 -e /usr/local/bin/test-shell
END
mkdir etc/systemd/system/redoubtd.service.wants
for unit in sysinit.target redoubtd.service; do ln -s ../test-shell.service etc/systemd/system/$unit.wants/; done

# Debian's own unit would need Perl.
bin=/$(echo usr/lib/postgresql/*/bin)
cat >usr/lib/systemd/system/postgresql.service <<-END
	[Unit]
	After=network.target
	[Service]
	Type=notify
	User=postgres
	ExecStart=$bin/postgres -D /var/lib/postgresql/data
	KillMode=mixed
	KillSignal=SIGINT
END
mount -t tmpfs shm dev/shm
chroot --userspec=postgres:postgres . "$bin/initdb" -D /var/lib/postgresql/data -k -A trust -U judge --wal-segsize=1 --no-locale -E UTF8 -N
chroot --userspec=postgres:postgres . "$bin/pg_resetwal" /var/lib/postgresql/data
umount dev/shm
# PostgreSQL needs neither its templates, nor its tools, nor the locales in the middle of this library.
rm -r var/lib/postgresql/data/base/{1,4}/*
find ".$bin" ! -type d ! -name postgres -delete
fallocate --punch-hole -o 1MiB -l 28MiB usr/lib/x86_64-linux-gnu/libicudata.so.*.*
printf '%s\n' "listen_addresses='*'" shared_buffers=16MB min_wal_size=4MB max_wal_size=12MB jit=off autovacuum=off \
	recovery_init_sync_method=syncfs >>var/lib/postgresql/data/postgresql.conf
echo 'host all all samenet trust' >>var/lib/postgresql/data/pg_hba.conf

# The initramfs has only the drivers of this hardware. Debian's ldd would make its rebuild much slower.
printf '%s\n' '#!/bin/sh' "exec /lib64/ld-linux-x86-64.so.2 --list \"\$1\"" >usr/bin/ldd
printf '%s\n' MODULES=list BUSYBOX=n COMPRESS=zstd COMPRESSLEVEL=1 >etc/initramfs-tools/conf.d/host-only
printf '%s\n' crct10dif_generic crc64_rocksoft_generic crc32c_generic vmw_pvscsi sd_mod ext4 >etc/initramfs-tools/modules
chroot . mkinitramfs -o "/boot/initrd.img-$version" "$version"
cd ..

mke2fs -q -t ext4 -b 4096 -m 0 -J size=8 -N 16384 -E lazy_itable_init=0 -d root installer 480M
truncate -s 576M disk
printf '%s\n' 'label: gpt' 1MiB,1MiB,21686148-6449-6E6F-744E-656564454649 2MiB,8MiB,U 10MiB,,V | sfdisk -q disk
mkfs.vfat -C -i 5E7FE701 esp 8192
dd if=esp of=disk bs=1M seek=2 conv=notrunc
cp /usr/share/OVMF/OVMF_VARS_4M.fd vars
timeout 900 qemu-system-x86_64 -accel tcg -M q35 -cpu qemu64,-cx16 -m 1024 -nodefaults -display none -no-reboot -serial file:console \
	-drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd -drive if=pflash,format=raw,file=vars -device pvscsi \
	-drive if=none,id=d,format=raw,cache=unsafe,discard=unmap,detect-zeroes=unmap,file=disk -device scsi-hd,drive=d \
	-drive if=none,id=i,format=raw,file=installer -device scsi-hd,drive=i -kernel root/boot/vmlinuz-* -initrd root/boot/initrd.img-* \
	-append "root=UUID=$(blkid -s UUID -o value installer) ro init=/install console=ttyS0 quiet panic=-1 no_timer_check cryptomgr.notests"
grep -q '^installed' console || { cat console && exit 1; }
rm -r root installer esp console
