// Package dbquery runs an SQL query on the files of a database in a recovery point.
//
// The files and the query can both make the database program run any code, so it runs in a helper
// process that has an unprivileged user and no network, and that cannot create a socket. The programs
// need none, because each runs in the mode in which it reads SQL from its standard input. The node
// mounts nothing: it reads the files with package guestfs, and the helper stores a temporary copy.
//
// systemd starts the helper for each connection to redoubt-query.socket, because the daemon's own unit
// forbids creating namespaces. Without that socket, a daemon that runs as root starts the helper itself.
//
// The protocol is a stream of JSON values from the helper, and of gob values from the daemon:
//
//  1. The daemon sends a request. The helper replies whether it has the right program.
//  2. The daemon sends the files as pieces, and an empty piece at the end.
//  3. The helper runs the query, deletes the copy and replies with the result.
//
// If the daemon closes the connection, the helper kills the program and deletes the copy. The daemon
// trusts nothing in a reply but its text, because the query may have taken over the helper.
package dbquery
