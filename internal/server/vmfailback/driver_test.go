package vmfailback

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

func (w *world) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

// begin starts the job of srv on a new node.
func (w *world) begin() *Driver {
	d := w.node("t1")
	w.must(w.start(d, "srv", StepBoot, Options{}))
	return d
}

func (w *world) cancel(d *Driver) {
	_, err := d.Cancel(w.t.Context(), "srv")
	w.must(err)
}

func (w *world) expectFailure(text string) {
	w.t.Helper()
	if f := w.awaitStep(Finished).Outcome(); f == nil || !strings.Contains(f.Text+f.Hint, text) {
		w.t.Errorf("got the failure %v, want %q", f, text)
	}
}

func failOn(name string, err error) func(string) error {
	return func(call string) error {
		if call == name {
			return err
		}
		return nil
	}
}

// atEachCall runs a job to a new VM once for each of its calls, and calls fault after that call.
func atEachCall(t *testing.T, fault func(*world) error, check func(*world, *Driver)) {
	for n, reached := 2, true; reached && !t.Failed(); n++ { // The first call stores the job.
		simulate(t, func(w *world) {
			reached = false
			w.guests["srv"].gone = true
			w.after = func(call string) error {
				if reached || len(w.calls) < n {
					return nil
				}
				reached = true
				t.Logf("after call %d, %s", n, call)
				return fault(w)
			}
			d := w.node("t1")
			w.must(w.start(d, "srv", StepCreate, Options{}))
			w.await("the fault", func() (ok bool) {
				w.with(func(*guest) { ok = reached || !w.stored("srv").Active() })
				return ok
			})
			check(w, d)
			if n < 20 && !reached {
				t.Error("the job has made too few calls")
			}
		})
	}
}

func TestJobSurvivesTheLossOfItsNode(t *testing.T) {
	for _, successor := range []redoubt.NodeID{"t1", "t2"} {
		atEachCall(t, func(w *world) error { w.kill("t1"); return context.Canceled }, func(w *world, _ *Driver) {
			w.node(successor)
			w.awaitStep(Finished)
			w.checkClean("srv", "server")
			// A token that no image ever had may be left to expire.
			if unused := w.count("CreateToken") - w.count("BuildImage"); len(w.tokens) > unused || w.created != 1 {
				t.Errorf("%d VMs were created, and these tokens remain: %v", w.created, w.tokens)
			}
		})
	}
}

func TestJobSurvivesLostAnswersAndAnOutageOfVCenter(t *testing.T) {
	atEachCall(t, func(w *world) error {
		w.vCenterDown = true
		return redoubt.ErrUnavailable
	}, func(w *world, _ *Driver) {
		time.Sleep(time.Minute)
		w.with(func(*guest) { w.vCenterDown = false })
		w.awaitStep(Finished)
		w.checkClean("srv", "server")
		if n := w.count("BuildImage"); n > 2 {
			t.Errorf("%d images were built", n)
		}
	})
}

func TestCancelAtAnyTime(t *testing.T) {
	atEachCall(t, func(*world) error { return nil }, func(w *world, d *Driver) {
		_, err := d.Cancel(w.t.Context(), "srv")
		j := w.awaitStep(Finished)
		if g, _ := w.Group(w.t.Context(), "srv"); g.atHome() {
			w.checkClean("srv", "server")
		} else if w.checkClean("srv", ""); err != nil || !j.Cancelled {
			t.Errorf("the job has not been cancelled: %v", err)
		}
		if unused := w.count("CreateToken") - w.count("BuildImage"); len(w.tokens) > unused {
			t.Errorf("these tokens remain: %v", w.tokens)
		}
	})
}

func TestFiftyJobsShareTheBuilds(t *testing.T) {
	simulate(t, func(w *world) {
		d := w.node("t1")
		w.node("t2")
		for i := range 50 {
			w.add(redoubt.GroupID(fmt.Sprint("srv", i)))
			w.must(w.start(d, redoubt.GroupID(fmt.Sprint("srv", i)), StepBoot, Options{}))
		}
		w.await("all jobs", func() bool { return len(w.Active()) == 0 })
		for i := range 50 {
			w.checkClean(redoubt.GroupID(fmt.Sprint("srv", i)), "server")
		}
		if w.maxImage > 2 || len(w.tokens) > 0 {
			t.Errorf("there were %d images at once, and %d tokens remain", w.maxImage, len(w.tokens))
		}
	})
}

func TestSecondStartJoinsTheJob(t *testing.T) {
	simulate(t, func(w *world) {
		w.begin()
		first := w.awaitStep(StepRescue)
		w.must(w.start(w.node("t2"), "srv", StepBoot, Options{}))
		if j := w.awaitStep(Finished); j.ID != first.ID || w.count("BootImage") != 1 {
			t.Error("there were two jobs")
		}
	})
}

func TestNodeStopsWhenItsJobIsTakenOver(t *testing.T) {
	simulate(t, func(w *world) {
		w.begin()
		w.awaitStep(StepRescue)
		w.with(func(*guest) { delete(w.stop, "t1") }) // It only seems to be dead.
		w.node("t2")
		w.awaitStep(Finished)
		if w.checkClean("srv", "server"); w.count("StartReplication") != 1 {
			t.Error("both nodes have continued")
		}
	})
}

func TestFailuresBeforeTheFailbackCleanUp(t *testing.T) {
	for text, fault := range map[string]func(*world){
		"--rescue-address": func(w *world) { w.noNetwork = true },
		"powered off":      func(w *world) { time.AfterFunc(30*time.Second, func() { w.with(func(g *guest) { g.runs = "" }) }) },
		"no_space":         func(w *world) { w.after = failOn("BootImage", vcenter.ErrNoSpace) },
		"refused":          func(w *world) { w.before = failOn("Failback", errors.New("refused")) },
		"unavailable":      func(w *world) { w.before = failOn("StartReplication", redoubt.ErrUnavailable) },
		"not responded": func(w *world) {
			w.after = func(call string) error { w.noNetwork = w.noNetwork || call == "StartReplication"; return nil }
		},
	} {
		simulate(t, func(w *world) {
			fault(w)
			w.begin()
			w.expectFailure(text)
			if w.checkClean("srv", ""); len(w.tokens) > 0 {
				t.Errorf("%s: a token remains", text)
			}
		})
	}
}

func TestFailedBuildLeavesTheFailoverUncommitted(t *testing.T) {
	simulate(t, func(w *world) {
		w.before, w.guests["srv"].runs = failOn("BuildImage", errors.New("no xorriso")), "server"
		w.begin()
		if w.expectFailure("no xorriso"); w.count("Commit")+w.count("PowerOff")+len(w.tokens) > 0 {
			t.Error(w.calls)
		}
	})
}

func TestProductionIsLeftAlone(t *testing.T) {
	for _, c := range []struct {
		after, want string
		change      func(*world, *guest)
	}{
		{"BuildImage", "another command", func(_ *world, g *guest) { g.Group = Group{UUID: "srv", Epoch: 3} }},
		{"BuildImage", "another command", func(_ *world, g *guest) { g.Failover = 3 }},
		{"Commit", "another command", func(_ *world, g *guest) { g.Group = Group{UUID: "srv", Epoch: 3} }},
		{"Commit", "production disks of group new", func(w *world, _ *guest) { w.otherGroup = "new" }},
	} {
		simulate(t, func(w *world) {
			g := w.guests["srv"]
			g.runs = "server"
			w.after = func(call string) error {
				if call == c.after {
					c.change(w, g)
				}
				return nil
			}
			w.begin()
			if w.expectFailure(c.want); w.count("PowerOff")+w.count("BootImage") > 0 || c.after != "Commit" && w.count("Commit") > 0 {
				t.Error(c.want, w.calls)
			}
		})
	}
}

func TestVMStaysOffAfterAnotherFailover(t *testing.T) {
	simulate(t, func(w *world) {
		w.after = func(call string) error {
			if call == "RestoreBoot" {
				w.guests["srv"].Group = Group{UUID: "srv", Epoch: 4, Failover: 4}
			}
			return nil
		}
		w.begin()
		w.expectFailure("another command")
		w.checkClean("srv", "")
	})
}

func TestAnotherFailoverEndsTheWaitForTheServer(t *testing.T) {
	for _, step := range []Step{StepRestore, StepConfirm} {
		simulate(t, func(w *world) {
			d := w.begin()
			w.await("the failback", func() bool { j := w.job("srv"); return j.Step == step && j.Returned != 0 })
			w.with(func(g *guest) {
				w.vCenterDown, g.Group = true, Group{UUID: "srv", Epoch: 4, Failover: 4, Committed: true}
			})
			running, err := d.Resume(t.Context(), "srv")
			if w.cancel(d); running || err != nil {
				t.Errorf("%s: a new failback would join the old job: %v", step, err)
			}
			time.Sleep(time.Minute)
			w.with(func(*guest) { w.vCenterDown = false })
			time.Sleep(time.Minute)
			if j := w.job("srv"); j.Active() || j.Saved != nil {
				t.Errorf("%s: %+v", step, j)
			}
		})
	}
}

func TestNoMachineLeavesTheVMOff(t *testing.T) {
	simulate(t, func(w *world) {
		w.must(w.start(w.node("t1"), "srv", StepBoot, Options{NoMachine: true}))
		if j := w.awaitStep(Finished); j.Returned != 3 || j.Outcome() != nil {
			t.Errorf("%+v", j)
		}
		w.checkClean("srv", "")
	})
}

func TestCopyKeepsRunningWhileVCenterIsDown(t *testing.T) {
	simulate(t, func(w *world) {
		d := w.begin()
		w.awaitStep(StepReplicate)
		w.with(func(*guest) { w.vCenterDown = true })
		w.awaitStep(StepRestore)
		time.Sleep(time.Hour)
		if j := w.job("srv"); w.count("Failback") > 0 || len(w.tokens) > 0 || j.Problem == nil || w.start(d, "srv", StepBoot, Options{}) == nil {
			t.Errorf("the job must wait with its cleanup, and keep a new one out: %+v", j)
		}
		w.with(func(*guest) { w.vCenterDown = false })
		w.expectFailure("unreachable")
		w.checkClean("srv", "")
	})
}

func TestServerThatDoesNotStartIsAFailure(t *testing.T) {
	for _, fault := range []func(*world) *bool{func(w *world) *bool { return &w.serverBroken }, func(w *world) *bool { return &w.rescueHangs }} {
		simulate(t, func(w *world) {
			*fault(w) = true
			d := w.begin()
			w.expectFailure("did not respond within 15m0s after its start")
			w.with(func(*guest) { *fault(w) = false })
			if running, err := d.Resume(t.Context(), "srv"); !running || err != nil {
				t.Fatal(running, err)
			}
			w.awaitStep(Finished)
			w.checkClean("srv", "server")
		})
	}
}

func TestImageThatCannotBeDeletedIsReported(t *testing.T) {
	simulate(t, func(w *world) {
		w.before = failOn("DeleteImage", vcenter.ErrPrivilege)
		d := w.begin()
		if w.expectFailure("may still have the rescue image"); w.ServerState(t.Context(), "srv") == "" || len(w.tokens) > 0 {
			t.Error("the server must run, and the token must be deleted")
		}
		w.with(func(*guest) { w.before = failOn("", nil) })
		w.cancel(d)
		w.awaitStep(Finished)
		w.checkClean("srv", "server")
	})
}

func TestAnyErrorIsRetriedWhileBothMachinesAreOff(t *testing.T) {
	for cause, lasts := range map[error]time.Duration{vcenter.ErrRefused: 10 * time.Second, vcenter.ErrLogin: 15 * time.Minute, vcenter.ErrBusy: time.Hour} {
		for _, call := range []string{"RestoreBoot", "PowerOn"} {
			simulate(t, func(w *world) {
				w.before = failOn(call, cause)
				w.begin()
				w.await(call, func() bool { return w.count(call) > 0 })
				time.Sleep(lasts)
				w.with(func(*guest) { w.before = failOn("", nil) })
				w.awaitStep(Finished)
				w.checkClean("srv", "server")
			})
		}
	}
}

func TestBusyDatastoreDoesNotKeepTheServerOff(t *testing.T) {
	simulate(t, func(w *world) {
		w.before = failOn("DeleteImage", vcenter.ErrBusy)
		w.begin()
		if w.expectFailure("may still have the rescue image"); w.ServerState(t.Context(), "srv") == "" {
			t.Error("the server does not run")
		}
	})
}

func TestRefusedStartSaysHowToRunTheCopy(t *testing.T) {
	simulate(t, func(w *world) {
		w.before = failOn("PowerOn", vcenter.ErrPrivilege)
		w.begin()
		w.expectFailure("run redoubt failover unplanned srv")
	})
}

func TestNextJobKeepsTheSavedBootOrder(t *testing.T) {
	simulate(t, func(w *world) {
		w.before, w.noNetwork = failOn("RestoreBoot", vcenter.ErrLogin), true
		d := w.begin()
		w.expectFailure("may still have the rescue image")
		w.with(func(*guest) { w.before, w.noNetwork = failOn("", nil), false })
		w.must(w.start(d, "srv", StepBoot, Options{}))
		w.awaitStep(Finished)
		w.checkClean("srv", "server")
	})
}

func TestNetworks(t *testing.T) {
	addr := netip.MustParseAddr
	server := readdress.Facts{Gateways: []netip.Addr{addr("192.0.2.1")}, NameServers: []netip.Addr{addr("127.0.0.53"), addr("192.0.2.53")}}
	for _, p := range []string{"10.1.0.7/16", "10.2.0.7/16", "192.0.2.7/24"} {
		server.Addresses = append(server.Addresses, netip.MustParsePrefix(p))
	}
	all := []netip.Addr{addr("10.1.0.7"), addr("10.2.0.7"), addr("192.0.2.7")}
	for _, c := range []struct {
		choice, want string
		inUse        []netip.Addr
	}{
		{"", "10.2.0.7/16, or else 192.0.2.7/24, or else dhcp", nil},
		{"", "dhcp", all},
		{"DHCP", "dhcp", nil},
		{"192.0.2.9/24, 192.0.2.1", "192.0.2.9/24", all},
		{"192.0.2.7/24", "the server's copy uses", all},
		{"192.0.2.9", "not a network configuration", nil},
	} {
		networks, err := Networks(c.choice, server, c.inUse, addr("10.2.0.7"))
		if got := DescribeNetworks(networks); err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %s, %v", c.choice, got, err)
		}
	}
	if n, _ := Networks("", server, nil, netip.Addr{}); n[0].Gateway != addr("192.0.2.1") || n[0].DNS != addr("192.0.2.53") || n[1].Gateway.IsValid() {
		t.Error(n)
	}
}
