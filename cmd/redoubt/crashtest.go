package main

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/crashtest"
)

// workerCommand is the hidden command of the processes that crashtest kills.
const workerCommand = "crashtest-worker"

func crashtestCommand(a *app) *cobra.Command {
	var o crashtest.Options
	var seconds float64
	var broken string
	c := &cobra.Command{
		Use:   "crashtest",
		Short: "test that no flushed write is lost in power cuts, kills and disk failures",
		Long: `The test first writes to simulated disks, which fail and which lose, tear or reorder unsynced
writes at a power cut. Then it starts its own processes that write to real files, and kills them.
After each
crash it compares the recovered data with the acknowledged and flushed writes. The last line is
the result. The exit code is 7 if a write was lost.

--broken turns on a deliberate bug, to show that the test detects it.
The exit code is then 1 if a bug goes undetected.`,
		Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if seconds <= 0 || seconds > 1e6 {
				return usage(c, "for example, use --seconds 60", "--seconds %g is out of range", seconds)
			}
			o.Time = time.Duration(seconds * float64(time.Second))
			if o.Seed == 0 {
				o.Seed = uint64(time.Now().UnixNano())
			}
			if broken == "all" {
				o.Broken = crashtest.Modes()
			} else if broken != "" {
				m, err := crashtest.ParseMode(broken)
				if err != nil {
					return err
				}
				o.Broken = []crashtest.Mode{m}
			}
			self, err := os.Executable()
			if err != nil {
				return err
			}
			o.Command = func(w crashtest.Worker) *exec.Cmd {
				c := exec.Command(self, workerCommand, "--dir", w.Dir, "--seed", strconv.FormatUint(w.Seed, 10), "--life", strconv.FormatUint(w.Life, 10))
				if w.Mode != "" {
					c.Args = append(c.Args, "--broken", string(w.Mode))
				}
				return c
			}
			if !a.json {
				o.Out = a.out
			}
			r, err := crashtest.Run(c.Context(), o)
			if a.json {
				return errors.Join(a.printJSON(r), err)
			}
			return err
		}),
	}
	f := c.Flags()
	f.Float64Var(&seconds, "seconds", 60, "duration of the test: half for simulated crashes, half for killing real processes")
	f.StringVar(&o.Dir, "dir", ".", "an existing `DIR` on the disk to test; the test works in a new subdirectory")
	f.Uint64Var(&o.Seed, "seed", 0, "random seed of the workload and the crashes (default: from the clock)")
	f.StringVar(&broken, "broken", "", "run with a deliberate `BUG` until it is detected: skip-sync (syncs do nothing), early-ack (syncs report success too early), no-crc (data is corrupted and no checksum detects it), early-reply (a write is reported before it is made), recycled (journal files are reused while still needed) or all")
	return c
}

func crashtestWorkerCommand(a *app) *cobra.Command {
	var w crashtest.Worker
	var mode string
	c := &cobra.Command{
		Use: workerCommand, Short: "run a worker process for crashtest to kill", Hidden: true, Args: args(),
		RunE: a.runE(func(*cobra.Command, []string) error {
			w.Out, w.Mode = raw(a.out), crashtest.Mode(mode)
			return w.Work()
		}),
	}
	f := c.Flags()
	f.StringVar(&w.Dir, "dir", "", "the directory that crashtest created")
	f.Uint64Var(&w.Seed, "seed", 0, "random seed of the workload")
	f.Uint64Var(&w.Life, "life", 0, "sequence number of this worker process")
	f.StringVar(&mode, "broken", "", "the deliberate bug to enable in this child process of crashtest; only early-reply (report a write before making it) is supported")
	return c
}
