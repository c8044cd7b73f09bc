# Connects a Hyper-V host to a disk that Redoubt shares, and imports the VMs on it without starting
# them; or shuts those VMs down and disconnects. Both actions are safe to repeat. Not tested with Windows.
#
# Copy this file to C:\Redoubt, and put the host's CHAP secret into secret.txt beside it. Let only
# administrators read or change that folder. The disk must have one volume, with a folder for each VM.
param(
    [Parameter(Mandatory)] [ValidateSet('connect', 'disconnect')] [string] $Action,
    [Parameter(Mandatory)] [ValidatePattern('^[D-Z]$')] [string] $Letter,
    [string] $Target,
    [string] $Address,
    [uint16] $Port = 3260
)
$ErrorActionPreference = 'Stop'

$active = Get-VM | Where-Object { $_.Path -like "${Letter}:*" -and $_.State -notmatch '^(Off|Saved)' }
$mounted = Get-Partition | Where-Object DriveLetter -eq $Letter

if ($Action -eq 'disconnect') {
    if (-not $mounted) {
        "${Letter}: is not connected"
        exit 0
    }
    $disk = Get-Disk -Number $mounted.DiskNumber
    $session = Get-IscsiSession -Disk $disk
    if ($session.TargetNodeAddress -notlike 'iqn.2026-01.io.github.redoubt-dr:*') {
        throw "${Letter}: is not a disk that Redoubt shares"
    }
    if ($active) { Stop-VM -VM $active -Force }
    Set-Disk -Number $disk.Number -IsOffline $true
    if ($session.IsPersistent) { Unregister-IscsiSession -SessionIdentifier $session.SessionIdentifier }
    Disconnect-IscsiTarget -NodeAddress $session.TargetNodeAddress -Confirm:$false
    exit 0
}

$session = Get-IscsiSession | Where-Object TargetNodeAddress -eq $Target
if (-not $session) {
    # Hyper-V resumes a paused VM when its files are back. Its memory would not match the new disk.
    if ($active) { throw "turn off these VMs first, because they have used another disk as ${Letter}: $($active.Name)" }
    if ($mounted) { throw "another disk has the letter ${Letter}; disconnect it first" }
    $portal = Get-IscsiTargetPortal | Where-Object { $_.TargetPortalAddress -eq $Address -and $_.TargetPortalPortNumber -eq $Port }
    if ($portal) {
        Update-IscsiTargetPortal -InputObject $portal
    } else {
        New-IscsiTargetPortal -TargetPortalAddress $Address -TargetPortalPortNumber $Port
    }
    $name = (Get-InitiatorPort -ConnectionType iSCSI).NodeAddress.ToLower()
    $secret = (Get-Content -Path "$PSScriptRoot\secret.txt" -Raw).Trim()
    $session = Connect-IscsiTarget -NodeAddress $Target -TargetPortalAddress $Address -TargetPortalPortNumber $Port `
        -IsPersistent $true -AuthenticationType ONEWAYCHAP -ChapUsername $name -ChapSecret $secret
}

# The plan's timeout ends this loop if the disk never appears.
while (-not ($disk = Get-Disk -iSCSISession $session -ErrorAction SilentlyContinue)) { Start-Sleep -Seconds 1 }
Set-Disk -Number $disk.Number -IsOffline $false
Set-Disk -Number $disk.Number -IsReadOnly $false
$partition = Get-Partition -DiskNumber $disk.Number | Where-Object Type -eq 'Basic'
if ($partition.DriveLetter -ne $Letter) { Set-Partition -InputObject $partition -NewDriveLetter $Letter }

$registered = Get-VM | ForEach-Object { "$($_.Id)" }
foreach ($file in Get-ChildItem -Path "${Letter}:\*\Virtual Machines\*.vmcx") {
    if ($file.BaseName -notin $registered) { Import-VM -Path $file.FullName -Register }
}
