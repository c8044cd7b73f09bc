package systest

import (
	"os/exec"
	"strings"
	"testing"
)

func TestRestoreSaysWhatItDoesAndLeaves(t *testing.T) {
	if _, err := exec.LookPath("sqlite3"); err != nil {
		t.Skip("sqlite3 is not installed")
	}
	b := newUndoBed(t, "64M", "")
	// withLog leaves the transaction in the -wal file, as a running application does.
	const shell = `withLog() { sqlite3 $1 '.dbconfig no_ckpt_on_close on' 'pragma journal_mode=wal' "$2"; }
		rows() { [ $(sqlite3 $1 'select count(*) from n') = $2 ]; }; good='--at bookmark:good'
		`
	b.sh(shell + `attach s1; mkdir -p fs/{www/a,db,sites,mysql/shop}; echo page >fs/www/a/index; chmod -R u=rwX,go=rX fs/www
		echo conf >fs/conf; ln -s ../conf fs/sites/relative; ln -s $PWD/fs/conf fs/sites/absolute; : >fs/empty; echo table >fs/mysql/shop/t.ibd
		printf 'a\033[2Jb\r\n' >fs/holes; echo middle | dd of=fs/holes bs=1k seek=200; truncate -s 400k fs/holes; printf 'a\033[2Jb\n' >fs/escape
		sqlite3 fs/db/plain 'create table n(t); insert into n values(1)'; withLog fs/db/app 'create table n(t); insert into n values(1),(2)'
		sync -f fs; host bookmark g good; await "host files ls g /a/db $good"`)
	b.linked(groupName)
	shown := terminal{bed: b.bed, node: b.site.Targets[0], columns: 200}.run("", "sh", "-c", "redoubt files cat g /a/escape --at bookmark:good")
	if !strings.Contains(shown, `a\x1b[2Jb`) {
		t.Errorf("on a terminal: %q", shown)
	}
	b.sh(shell + `host files cat g fs/holes $good | cmp - fs/holes; node files get g /a/holes $good --to - | cmp - fs/holes
		exits 2 'is a directory' host files cat g fs/www $good

		chmod -R 777 fs/www; chown -R 1000 fs/www; echo broken >fs/www/a/index; mkdir fs/www/new; echo added >fs/www/new/file
		state() { find fs/www -printf '%p %i %m %U %s\n' | sort; }; state >before
		exits 0 '^remove .*www/new/file' host files restore g fs/www $good --force --delete --dry-run; grep '^update .*www/a (mode 0777 to 0755, owner' said
		exec 7<fs/www/a/index; exits 4 "(process $$) is using" host files restore g fs/www $good --force --delete
		exits 4 'is using' host files get g fs/www/a/index $good --force --to fs/www/a/index; state | diff before -
		exits 0 'still use the replaced files' host files restore g fs/www $good --force --allow-open; exec 7<&-
		grep 'were kept: .*www/new"' said; grep page fs/www/a/index; [ $(stat -c %a:%u fs/www fs/www/a | uniq) = 755:0 ]
		exits 0 '^removed .*www/new$' host files restore g fs/www $good --force --delete; [ "$(ls fs/www)" = a ]
		host files cat g /a/www/new/file --at $(grep -o 'bookmark:before-restore-[0-9TZ]*' said) | grep added

		echo unflushed >fs/www/late; exits 0 'previous files' host files restore g fs/www $good --force --delete
		host files cat g /a/www/late --at $(grep -o 'bookmark:before-restore-[0-9TZ]*' said) | grep unflushed
		host group pause g; echo only >fs/www/only
		exits 0 'needs --yes' host files restore g fs/www $good --force --delete --dry-run
		exits 4 'replication is paused' host files restore g fs/www $good --force --delete --yes=false; grep only fs/www/only
		rm fs/empty; host files restore g fs/empty $good --force --yes=false
		exits 0 'not in a recovery point yet' host files restore g fs/www $good --force --delete --yes; host group resume g

		withLog fs/db/app 'delete from n'; withLog fs/db/plain 'delete from n'
		sync -f fs; host bookmark g emptied; await 'node files ls g --at bookmark:emptied'
		exits 0 'bisect --sqlite' host files versions g fs/db/app; exits 0 'app-wal", which was not compared' host files diff g fs/db/app --since bookmark:good
		exits 0 'bisect --sqlite' host files restore g fs/db/plain; lacks 'previous one' said
		host files restore g fs/db/app $good --force; rows fs/db/app 2
		exits 4 'plain-wal' host files restore g fs/db/plain $good --force; host files restore g fs/db/plain $good --force --delete; rows fs/db/plain 1
		node files get g /a/db/app $good; rows app 2; node files cat g /a/db/app $good 2>&1 >/dev/null | grep app-wal
		exits 0 'app-wal" was restored too' node files restore g /a/db/app $good; rows fs/redoubt-restored-*/app 2
		mkdir stale; cp fs/db/app stale/plain; withLog stale/plain 'delete from n'; rm stale/plain; exits 4 'plain-wal' node files get g /a/db $good --to stale
		rm -r fs/db; host files restore g fs/db/app $good; rows fs/db/app 2

		for link in relative absolute; do echo broken >fs/conf
			exits 0 'only a symbolic link' host files restore g fs/sites/$link $good; host $(sed -n 's/.*run: redoubt //p' said) --force; grep conf fs/conf
		done
		exits 2 'run: redoubt files cat g /a/conf' node files cat g /a/sites/relative $good
		exits 0 'is empty' node files restore g /a/empty $good
		exits 0 'part of a MariaDB' host files restore g fs/mysql/shop $good
		detach`)
}
