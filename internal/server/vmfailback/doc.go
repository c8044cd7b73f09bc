// Package vmfailback fails a server back to its VMware VM, without a person at the VM's console.
//
// A Job is a document in the catalog, and a group has at most one. It names its current step and the
// node that performs it. Another node takes over if that one fails, and repeats the step.
//
//	create     Create the VM from its recorded hardware, if it is gone and the operator has agreed.
//	boot       Create a token and build an image. Only then commit the failover, store the VM's boot
//	           settings, and boot the VM from the image.
//	rescue     Wait until the rescue system responds.
//	replicate  Replicate back, and wait until the disks are verified.
//	failback   Fail back. The rescue system then powers the VM off.
//	restore    Delete the token, restore the boot settings, and delete the image.
//	start      Power the VM on.
//	confirm    Wait until the server reports that it runs.
//
// A job that fails or is cancelled before the failback continues at restore, and ends there.
//
// Neither machine runs between failback and start. There, a step is repeated without limit while vCenter
// is unavailable, and for a short time after any other error. No failed cleanup keeps the VM off.
//
// The steps keep these rules:
//
//   - A VM is powered off only while production is at the secondary site, no failback is switching
//     it, and no other group has its production on that VM.
//   - A VM is started from its disks only while production is on them.
//   - The token's ID is stored before an image contains the token, and the boot settings are stored
//     before they are changed. Each stays in the job until it has been deleted or restored.
//
// The rescue system powers off instead of restarting, because vSphere cannot boot from a CD only once.
// Ignoring that would mean changing the drive of a running server, or resetting a VM that may be production.
package vmfailback
