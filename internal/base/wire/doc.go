// Package wire frames messages on a byte stream: a preface that names the protocol and its
// version, then length-prefixed frames with a CRC32C each. It knows nothing of what the
// messages mean. See docs/internals/formats/wire.md.
//
// TLS already authenticates the bytes; the checksum is for what happens between the
// encoder and TLS, on both sides, and for recorded streams. A writer that knows its body's
// checksum (WriteSummed) is not made to read the body: then the frame's checksum is older
// than the frame. A reader may say where bodies go (Reader.Take) and gets the sum that was
// made while they arrived (Reader.Sum).
//
// The cap is checked before memory is taken, and each protocol moves it. Silence is
// measured per read, not per frame (IdleReader): a 4 MiB frame over a slow link is
// progress. gRPC and connect are slower by half and more for bulk data.
package wire
