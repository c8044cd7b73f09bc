package systest

import "testing"

// A rollback finishes although its caller is killed. If its node is killed too, health says so, and
// the hint finishes it. The bandwidth limit keeps it from ending too early.
func TestRollbackOutlivesItsCaller(t *testing.T) {
	b := newUndoBed(t, "8M", "")
	const commands = `fill() { head -c 1M /dev/urandom >$1; nbdcopy -C1 --flush $1 "$(uri s1)"; }
		holds() { nbdcopy -C1 "$(uri s1)" now; cmp -n 1M now $1; }
		begin() {
			node link set wan 16KiB
			redoubt --socket t1/run/admin.sock rollback g --at bookmark:good >/dev/null 2>&1 &
			await 'node status g --json | grep rollback-unfinished'; kill -9 $!
		}
		`
	b.sh(commands + `fill good; host bookmark g good; fill bad; host bookmark g bad
		begin; at t2 status g | grep 'rollback to recovery point'; node link remove wan
		await 'node status g | grep -w Protected'; holds good
		node status g --json >said; lacks rollback-unfinished said
		fill bad; host bookmark g bad; begin`)

	b.site.Targets[0].Kill()
	b.must(b.site.Targets[0].Start())
	b.sh(commands + `await 'node link remove wan'; sleep 3; node status g >status; grep 'has not finished' status
		await "node $(grep -o 'rollback g --at [0-9:]*' status | head -1)"; holds good`)
}
