# SPDX-License-Identifier: AGPL-3.0-or-later
# The licence is at https://www.gnu.org/licenses/agpl-3.0.txt.
#
# A Proxmox VE storage whose volumes are the disks of the VMs that Redoubt starts on this node.
# redoubtd describes each volume in a file: see docs/internals/formats/runner.md.
#
# Proxmox loads this module into its own programs, so it has their licence. It is not part of any
# Redoubt program, and the rest of Redoubt is under the Apache License 2.0.
package PVE::Storage::Custom::RedoubtPlugin;

use strict;
use warnings;

use JSON qw(decode_json);

use base qw(PVE::Storage::Plugin);

our $DIRECTORY = '/run/redoubt-volumes';
our $CONFIGURATIONS = '/etc/pve/qemu-server';
my $NAME = qr/vm-([1-9][0-9]*)-[A-Z2-7]{16}-[a-z]+[0-9]+/;

# This module is written for versions 12 to 17 of the storage interface.
sub api {
    my $version = PVE::Storage::APIVER();
    return $version < 12 ? 12 : $version > 17 ? 17 : $version;
}

sub type { return 'redoubt'; }
sub plugindata { return { content => [{ images => 1 }, { images => 1 }], format => [{ raw => 1 }, 'raw'], 'sensitive-properties' => {} }; }
sub properties { return {}; }
sub options { return { map { $_ => { optional => 1 } } qw(content disable nodes) }; }

sub parse_volname {
    my ($class, $volname) = @_;
    my ($name, $vmid) = $volname =~ /\A($NAME)\z/ or die "'$volname' is not the name of a Redoubt volume\n";
    return ('images', $name, $vmid, undef, undef, undef, 'raw');
}

sub describe {
    my ($class, $volname) = @_;
    my (undef, $name) = $class->parse_volname($volname);
    open(my $file, '<', "$DIRECTORY/$name") or die "redoubtd does not serve volume '$name' on this node: $!\n";
    # Only root can write the file. The match clears the taint, which pvedaemon would refuse to pass to QEMU.
    my ($text) = join('', <$file>) =~ /\A(.*)\z/s;
    return decode_json($text);
}

sub path {
    my ($class, $scfg, $volname, $storeid, $snapname) = @_;
    refuse() if $snapname;
    my $vmid = ($class->parse_volname($volname))[2];
    my $volume = $class->describe($volname);
    my $path = $volume->{file} // "nbd+unix:///$volume->{export}?socket=$volume->{socket}";
    return wantarray ? ($path, $vmid, 'images') : $path;
}

sub qemu_blockdev_options {
    my ($class, $scfg, $storeid, $volname, $machine_version, $options) = @_;
    refuse() if $options->{'snapshot-name'};
    my $volume = $class->describe($volname);
    return { driver => 'file', filename => $volume->{file} } if $volume->{file};
    return {
        driver => 'nbd',
        server => { type => 'unix', path => $volume->{socket} },
        export => $volume->{export},
        'reconnect-delay' => 600,
    };
}

# A migration would copy the disks to a storage that is not replicated. Proxmox has no hook for it, but it
# locks the VM and then asks for the size of each local volume, before it copies anything.
sub refuse_migration {
    my ($vmid) = @_;
    open(my $file, '<', "$CONFIGURATIONS/$vmid.conf") or return; # the VM is being created
    while (my $line = <$file>) {
        last if $line =~ /\A\[/; # a snapshot, or pending changes
        die "VM $vmid cannot migrate, because Redoubt would no longer replicate its disks\n" if $line =~ /\Alock:\s*migrate\s*\z/;
    }
    return;
}

sub volume_size_info {
    my ($class, $scfg, $storeid, $volname) = @_;
    refuse_migration(($class->parse_volname($volname))[2]);
    my $size = $class->describe($volname)->{size};
    return wantarray ? ($size, 'raw', 0, undef) : $size;
}

sub list_images {
    my ($class, $storeid, $scfg, $vmid, $vollist) = @_;
    opendir(my $directory, $DIRECTORY) or return [];
    my @images;
    for my $name (sort readdir $directory) {
        my ($owner) = $name =~ /\A$NAME\z/ or next;
        my $volid = "$storeid:$name";
        next if $vollist ? !grep { $_ eq $volid } @$vollist : defined($vmid) && $owner != $vmid;
        my $volume = eval { $class->describe($name) } or next; # it has just been removed
        push @images, { volid => $volid, vmid => $owner, size => $volume->{size}, format => 'raw' };
    }
    return \@images;
}

# The storage is active, and has no space of its own.
sub status { return (0, 0, 0, 1); }
sub activate_storage { return 1; }
sub activate_volume { my ($class, $storeid, $scfg, $volname) = @_; $class->describe($volname); return 1; }
sub volume_has_feature { return; }

# Destroying a VM must not delete data. redoubtd removes the descriptions.
sub free_image { return; }

sub refuse { die "Redoubt manages the volumes of this storage, so they cannot be created, resized or given snapshots\n"; }
sub alloc_image { refuse(); }
sub volume_resize { refuse(); }
sub volume_snapshot { refuse(); }

1;
