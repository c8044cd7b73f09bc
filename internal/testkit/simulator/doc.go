// Package simulator runs a whole site in one process and tries to make it lose or mix up data.
//
// The site is one to three nodes, a source and sometimes a relay. They are the real daemons, with
// TLS, Raft and files, on a network in memory and on the clock of a testing/synctest bubble.
// The simulator treats them as an operator and a client do: it runs the redoubt command, reads
// and writes over NBD, and changes files behind their backs.
//
// A run is a list of steps, each one line of text. Read the package in this order:
//
//   - steps.go says what each step does, and draw.go chooses steps at random.
//   - model.go records what clients were told. check.go compares the site with it after each
//     step, and losses.go looks for every acknowledged write at the end.
//   - careless.go is an operator who accepts no loss, and client.go the clients that stay connected.
//   - lone.go is an operator who tries to get around the safeguards without a second person.
//   - vm.go and tenant.go give a quarter of the runs a VM that is captured by snapshots.
//   - production.go checks moves and takeovers between the nodes, and outage.go a pause of the whole network.
//   - fullsite.go fills the nodes with history, bitflips.go damages that history, and
//     lostdata.go writes into what it has lost.
//   - recover.go ends each run: it follows the manual back to Protected.
//   - run.go is one run, in a process of its own. hunt.go starts many, and shrinks a failure.
//   - broken.go disables fixes, to show that the simulator finds what they fixed.
//
// A seed fixes the choices of a run but not the interleaving of goroutines, so a list of steps
// that fails may pass when it is replayed. docs/internals/testing.md explains how to run the simulator.
package simulator
