// Package vcenter is the client with which a site reads and controls VMware VMs.
//
// The library that speaks vCenter's protocol is large and only nodes need it, so it lives in a
// program of its own, redoubt-vcenter. A Client runs that program once for each operation. It writes
// one Request as JSON to the program's standard input, and reads one Reply from each line of the
// program's standard output. The program reports each change as soon as it is made, so the caller
// learns of it even if the program is killed later. The last Reply holds the result or the error.
//
// Each operation logs in and out, and can be repeated after an interruption at any point. An
// operation that changes a VM finds it by its instance UUID, checks its BIOS UUID, and refuses to
// act if another VM has either of them.
package vcenter
