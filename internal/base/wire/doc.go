// Package wire frames messages on a byte stream: a preface that names the protocol and its
// version, then length-prefixed frames with a CRC32C each. Conn adds what every protocol needs
// on a connection: a write lock, timeouts, heartbeats and error frames.
// See docs/internals/formats/wire.md.
//
// TLS already authenticates the bytes. The checksum protects them between the encoder and TLS,
// on both sides, and in files. A writer that knows its body's checksum need not read the body
// again (WriteSummed). A reader can supply the memory for bodies (Reader.Take), and gets the
// checksum that was computed as they arrived (Reader.Sum).
//
// A frame's length is checked before memory is allocated. Idle time is measured per read, not
// per frame, so a large frame on a slow link does not time out. gRPC and connect are not used
// for bulk data because they are much slower.
package wire
