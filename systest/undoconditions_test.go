package systest

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// followShell defines "follow", which runs the restore that a search has printed, "stored", which waits
// until the node has all writes, and "settle", which also lets the state on the disk last long enough to count as a version.
const followShell = `follow() { host $(sed -n 's/^ *redoubt \(files restore .*\)/\1/p' said); }
stored() { sync -f fs; host bookmark g "b$((++marks))" >/dev/null; await "node files ls g --at bookmark:b$marks"; }
settle() { stored; sleep 1; }
`

// A damaged line in a configuration file is found and undone on the host, without a time.
func TestBisectByAFile(t *testing.T) {
	b := newUndoBed(t, "64M", "")
	b.sh(followShell + `attach s1
		text() { echo "# edit $1"; seq -f "$1 %g" 20000; echo "port = $2"; }
		save() { text $1 $2 >fs/new; sync fs/new; mv fs/new fs/app.conf; settle; }
		mkdir -p fs/docs/{a,b}; for f in fs/docs/{a,b}/{1,2,3}; do echo keep >$f; done; save 0 5432
		save 1 5432; cp fs/app.conf good; text 2 5342 >damaged
		# The damage reaches the disk block by block, and the line with the port comes last.
		began=${EPOCHREALTIME/./}; dd if=damaged of=fs/app.conf bs=32k conv=notrunc oflag=direct; took=$((${EPOCHREALTIME/./} - began))
		settle; save 3 5342

		exits 0 'pinned as' node check bisect g --file /a/app.conf --lacks 'port = 5342'; found=$(field 'last good point')
		exits 0 'to undo the mistake' host check bisect g --file fs/app.conf --contains 'port = 5432'; lacks 'pinned as' said
		follow; grep 'port = 5432' fs/app.conf
		# If dd has stalled, a half-written state has rested, and counts as a version.
		if [ $took -lt 400000 ]; then cmp good fs/app.conf; [ $(field 'last good point') = $found ]; fi

		rm -r fs/docs/a; sync -f fs; rm -r fs/docs; settle
		exits 0 'files restore g fs/docs' host check bisect g --file fs/docs; follow; grep keep fs/docs/b/3
		echo keep >fs/notes; settle

		exits 4 'nothing to undo' host check bisect g --file fs/notes
		exits 3 'the path does not exist' host check bisect g --file fs/typo
		exits 3 'must begin with a volume name' node check bisect g --file /typo/notes; lacks 'run 2' said
		exits 2 'not a regular file' node check bisect g --file /a/lost+found --contains x
		exits 2 'contains is empty' node check bisect g --file /a/notes --contains ''
		exits 4 'not a node' host check bisect g --sqlite 'SELECT 1' --file fs/notes
		if host check bisect g --file fs/notes --node t2 2>said; then false; fi; grep 'may not choose the node' said
		node events >log; grep 'contains=(hidden)\|last good' log; lacks 'port = ' log; detach`)
}

// A deleted row is found with a query, and comes back with the command that the search prints.
func TestBisectByAQuery(t *testing.T) {
	for _, program := range []string{"mariadb-install-db", "sqlite3"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	b := newUndoBed(t, "256M", "")
	b.sh(followShell + `chmod 711 .; attach s1; install -d -o nobody fs/mysql socket
		options="--no-defaults --datadir=$PWD/fs/mysql --user=nobody --innodb-log-file-size=4M --innodb-use-native-aio=0"
		sql() { mariadb --no-defaults -S socket/s -Nse "$1"; }
		start() { mariadbd $options --skip-networking --socket=$PWD/socket/s --log-bin=log --sync-binlog=1 >server.log 2>&1 & server=$!
			trap 'kill -9 $server' EXIT; await 'sql "SELECT 1"'; }
		stop() { kill $server; wait $server; trap - EXIT; }
		mariadb-install-db ${options/fs\/mysql/socket/new} --skip-test-db --debug-no-sync >/dev/null; rm -r socket/new/sys; cp -a socket/new/. fs/mysql; sync -f fs; start
		sql 'CREATE DATABASE shop; USE shop; CREATE TABLE orders (id INT PRIMARY KEY, item TEXT); CREATE VIEW recent AS SELECT * FROM orders; INSERT INTO orders VALUES (1, "tea")'
		sync -f fs; host bookmark g opened
		for id in 2 3 4; do sql "INSERT INTO shop.orders VALUES ($id, 'milk')"; done
		sql 'DELETE FROM shop.orders WHERE id = 1'; sql 'INSERT INTO shop.orders VALUES (5, "rice")'; stored

		exits 0 'row: *1 | tea' node check bisect g --mariadb 'SELECT * FROM shop.recent WHERE item = "tea";'
		stop; follow; start
		[ $(sql 'SELECT GROUP_CONCAT(id ORDER BY id) FROM shop.orders') = 1,2,3,4 ]

		sql 'DROP TABLE shop.orders'; stop; settle
		exits 1 'error in your SQL syntax' node check bisect g --mariadb 'SELEC 1'; lacks 'run 1' said
		exits 3 "orders' doesn't exist" node check bisect g --mariadb 'SELECT 1 FROM orders' --database shop --good latest
		exits 4 'returned the row "0"' node check bisect g --mariadb 'SELECT 1 > 2' --good latest
		echo 5.1.73-MariaDB | tee fs/mysql/*upgrade_info; settle
		exits 1 'MariaDB 5.1, but that version of the program mariadbd' node check bisect g --mariadb 'SELECT 1'
		exits 2 'none was found' node check bisect g --postgres 'SELECT 1'

		# The rows are only in the write-ahead log.
		sqlite3 fs/app.db '.dbconfig no_ckpt_on_close on' 'PRAGMA journal_mode = WAL' "CREATE TABLE t AS SELECT 'tea' AS item" '.shell sync -f fs' 'DROP TABLE t'; settle
		exits 0 'row: *tea' node check bisect g --sqlite 'SELECT item FROM t' --file /a/app.db; grep 'no such table: t' said
		follow; [ $(sqlite3 fs/app.db 'SELECT item FROM t') = tea ]
		exits 1 'syntax error' node check bisect g --sqlite 'SELECT item FRM t' --file /a/app.db
		node events >log; lacks 'SELEC\|tea\b' log; detach`)
}

// The program that runs a query has no privileges, no network, no sockets and no access to the node's data.
func TestBisectIsolatesPostgreSQL(t *testing.T) {
	bin, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if bin == nil {
		t.Skip("PostgreSQL is not installed")
	}
	b := newUndoBed(t, "256M", "")
	b.sh(followShell + "PATH=" + bin[len(bin)-1] + `:$PATH; chmod 711 .; attach s1; install -d -o postgres own
		pg() { setpriv --reuid postgres --regid postgres --clear-groups "$@"; }
		sql() { echo "$1" | pg postgres --single -D $PWD/$2 -c exit_on_error=on postgres; }
		pg initdb -N -U owner --no-locale --wal-segsize 1 own/pg >/dev/null
		sql "CREATE TABLE orders AS SELECT 'tea' AS item
			CREATE FUNCTION run(c text) RETURNS text LANGUAGE plpgsql AS 'BEGIN CREATE TEMP TABLE o (l text); EXECUTE format(''COPY o FROM PROGRAM %L'', c); RETURN (SELECT string_agg(l, '' '') FROM o); END'" own/pg
		cp -a own/pg fs/pg; sync -f fs; host bookmark g before; sql 'DROP TABLE orders' fs/pg; settle

		exits 0 'row: *tea' node check bisect g --postgres 'SELECT * FROM orders -- all' --good bookmark:before; grep 'relation "orders" does not exist' said
		grep 'files restore g /a/pg ' said
		exits 1 'syntax error at or near' node check bisect g --postgres 'SELEC 1'; lacks 'run 1' said
		exits 3 'database "shop" does not exist' node check bisect g --postgres 'SELECT 1' --database shop --good latest

		inside() { exits 4 "returned the row \"$1" node check bisect g --good latest --postgres "SELECT run(\$\$($2) 2>&1 | tail -1\$\$)"; }
		inside '[1-9]' 'id -u'; inside 'lo:' 'tail -n +3 /proc/net/dev | cut -d: -f1 | xargs printf %s:'
		inside '.*Permission denied' "ls $PWD/t1/data"
		inside '.*not permitted' "python3 -c 'import socket; socket.socket(socket.AF_UNIX)'"

		echo 8.4 >fs/pg/PG_VERSION; settle
		exits 1 'install postgresql-8.4' node check bisect g --postgres 'SELECT 1'; detach`)
}
