// Package serverkernel tests the tracker, the rounds and the holds of whole-server protection with
// real kernels, and without daemons. Each test boots a guest, and runs itself again there.
package serverkernel
